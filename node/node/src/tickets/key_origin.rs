//! Notes where the key of a state directory was made, so that a copy of the directory can be recognized.
//!
//! Only invitations depend on the note. A directory that was moved starts as the same node.

use std::{collections::BTreeSet, env, fs, path::Path};

use rumormill_identity::SecretKey;
use rumormill_transport_api::NodeId;

use super::{StateDir, StateError, replace_file, replace_key};

/// Where the key of a state directory was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyOrigin {
    /// The file is a copy, or the machine is.
    Elsewhere,
    /// In this very file, on this machine.
    Here,
    /// In this very file, under another host name. The machine is a new container, or the clone of one.
    OtherHost,
    /// Version 0.3 or an operator has written the key.
    Unknown,
}

impl StateDir {
    /// Replaces the key of the node, and notes its origin.
    pub(crate) fn save_key(&self, key: &SecretKey) -> Result<(), StateError> {
        replace_key(&self.key_file(), key)?;
        let note = format!("{} {}\n", file_hash(&self.key_file()), host_hash());
        replace_file(&self.path().join(FILE), note.as_bytes())
    }

    /// Whether the directory has the keys of an issuer as version 0.3 has written them: without a note.
    pub(crate) fn is_issuer_of_0_3(&self) -> bool {
        let has_keys = self.key_file().exists() && self.issuer_key_file().exists();
        has_keys && self.key_origin() == KeyOrigin::Unknown
    }

    /// If the directory is a copy, returns what tells it from other copies.
    pub(crate) fn id_of_copy(&self) -> Option<NodeId> {
        let id = || NodeId(blake3::hash(file_hash(&self.key_file()).as_bytes()).into());
        (self.key_origin() == KeyOrigin::Elsewhere).then(id)
    }

    pub(crate) fn key_origin(&self) -> KeyOrigin {
        let Ok(note) = fs::read(self.path().join(FILE)) else { return KeyOrigin::Unknown };
        match note.strip_prefix(file_hash(&self.key_file()).as_bytes()) {
            Some(host) if host.trim_ascii() == host_hash().as_bytes() => KeyOrigin::Here,
            // The writer of this note could not read the host name, so the file alone decides.
            Some(host) if host.trim_ascii() == blake3::hash(b"").to_hex().as_bytes() => {
                KeyOrigin::Here
            }
            Some(_) => KeyOrigin::OtherHost,
            None => KeyOrigin::Elsewhere,
        }
    }
}

/// Returns a hash of what differs in a copy of the file, or on a machine with other network cards.
fn file_hash(key_file: &Path) -> String {
    let metadata = fs::metadata(key_file).ok();
    let created = metadata.as_ref().and_then(|metadata| metadata.created().ok());
    let created = created.and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
    let mut hasher = blake3::Hasher::new_derive_key("rumormill 1 origin of a key");
    hasher.update(&created.unwrap_or_default().as_nanos().to_be_bytes());
    #[cfg(unix)]
    hasher.update(&metadata.as_ref().map_or(0, std::os::unix::fs::MetadataExt::ino).to_be_bytes());
    for address in hardware_addresses() {
        hasher.update(&address);
    }
    hasher.finalize().to_string()
}

/// Stored notes fix what is hashed: the host name and a line break on Linux, and the NetBIOS name on Windows.
fn host_hash() -> String {
    let host = if cfg!(target_os = "linux") {
        format!("{}\n", gethostname::gethostname().display())
    } else {
        env::var("COMPUTERNAME").unwrap_or_default()
    };
    blake3::hash(host.as_bytes()).to_string()
}

/// Returns the addresses of the network cards, on Linux. Bridges and tunnels have no device.
fn hardware_addresses() -> BTreeSet<Vec<u8>> {
    let interfaces = fs::read_dir("/sys/class/net").into_iter().flatten().flatten();
    let cards = interfaces.map(|entry| entry.path()).filter(|path| path.join("device").exists());
    cards.filter_map(|path| fs::read(path.join("address")).ok()).collect()
}

const FILE: &str = "node.key.origin";

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn stored_notes_match_their_host() {
        let folder = tempfile::tempdir().unwrap();
        let dir = StateDir::new(folder.path());
        dir.save_key(&SecretKey::generate()).unwrap();
        let own = fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
        for (host, origin) in [
            (&*own, KeyOrigin::Here),
            ("", KeyOrigin::Here),
            ("another host\n", KeyOrigin::OtherHost),
        ] {
            let note =
                format!("{} {}\n", file_hash(&dir.key_file()), blake3::hash(host.as_bytes()));
            fs::write(dir.path().join(FILE), note).unwrap();
            assert_eq!(dir.key_origin(), origin, "{host:?}");
        }
    }
}

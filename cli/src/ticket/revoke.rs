//! `rumormill ticket revoke`: adds tickets to a signed list of revocations.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    process::ExitCode,
};

use rumormill_endpoint::{Denied, MAX_REVOKED, Revocations, seal::Cluster};
use rumormill_identity::{PublicKey, SecretKey};

use super::{Error, issue::cluster, show};
use crate::{Result, atomic_write, output};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A list has the revoked tickets of one issuer. Copy it to all nodes: they read the file that admission.revocations
names when they start, and at each reload.

Example: rumormill ticket revoke --cluster c --key issuer.key --list revoked 1234567890")]
pub(super) struct Args {
    /// The cluster's name
    #[arg(long, value_name = "NAME", value_parser = cluster)]
    cluster: String,
    /// The key of the issuer of the tickets
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// The file of the list; it is created if it does not exist
    #[arg(long, value_name = "FILE", default_value = "revoked")]
    list: PathBuf,
    /// The serials of the tickets, which `ticket issue` and `ticket show` print
    #[arg(value_name = "SERIAL", required = true)]
    serials: Vec<u64>,
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    let key = SecretKey::load(&args.key)?;
    let cluster = Cluster::named(&args.cluster);
    let mut list = match show::bytes(&args.list) {
        Ok(signed) => args.open(&cluster, &key, &signed)?,
        Err(Error::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
            Revocations { issuer: key.node(), version: 0, serials: BTreeSet::new() }
        }
        Err(error) => return Err(error.into()),
    };
    let before = list.serials.len();
    list.serials.extend(&args.serials);
    let (count, path) = (list.serials.len(), &args.list);
    if MAX_REVOKED < count {
        return Err(Error::ListFull { path: path.clone(), count }.into());
    }
    if before == count {
        output::note(format_args!(
            "{} has these tickets already, and was not changed",
            path.display()
        ));
        return Ok(ExitCode::SUCCESS);
    }
    // The version goes up by one each time, so it never reaches the maximum.
    list.version = list.version.saturating_add(1);
    atomic_write::replace(path, &list.sign(&cluster, &key)).map_err(Error::writing(path))?;
    output::note(format_args!(
        "{} is version {} and holds {count} of {MAX_REVOKED} tickets",
        path.display(),
        list.version,
    ));
    Ok(ExitCode::SUCCESS)
}

impl Args {
    fn open(
        &self,
        cluster: &Cluster,
        key: &SecretKey,
        signed: &[u8],
    ) -> std::result::Result<Revocations, Error> {
        let path: &Path = &self.list;
        let issuer = PublicKey::of(key.node()).expect("invariant: a key's node has that key");
        Revocations::open(cluster, signed, &[issuer]).map_err(|denied| match denied {
            Denied::Foreign => Error::Foreign { path: path.into(), cluster: self.cluster.clone() },
            _ => Error::Malformed { path: path.into(), problem: NO_LIST },
        })
    }
}

const NO_LIST: &str =
    "no list of revocations; name another file, or copy it again, unchanged: it is no text";

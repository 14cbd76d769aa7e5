//! Member records: what a member publishes about itself, signed by itself. No other node can forge,
//! alter or replay one.
//!
//! It contains its node's ticket. Otherwise members that have not met the node would accept one
//! without a ticket.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rumormill_identity::{Purpose, SIGNATURE_LEN};
use rumormill_primitives::cursor::array;
use rumormill_transport_api::NodeId;

use crate::{
    encoding::{MAX_ADDRESS, Malformed, end, short_slice},
    signed::{
        condition::unmarked,
        features::split_features,
        signer::{ClusterSigner, Signer},
    },
};

/// What a member has published about itself, with its signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The member.
    pub node: NodeId,
    /// The session of the member's frames, new at each start.
    pub session: u64,
    /// Its version; of two records, the one with the higher version is newer.
    pub version: Version,
    /// Whether the member is alive or leaves.
    pub state: RecordState,
    /// When it was signed, in seconds since 1970.
    pub issued: u64,
    /// The name of the member.
    pub name: Box<str>,
    /// The addresses of the member, encoded by [`pack`](crate::pack), the best first.
    pub addresses: Vec<Bytes>,
    /// The hash of its metadata, which other members fetch separately; zeros if there are none.
    pub metadata: [u8; 16],
    /// Its ticket, for clusters that admit by tickets; may be empty.
    pub ticket: Bytes,
    /// The encoded record, including the signature.
    whole: Bytes,
}

/// The part of a node's record that its user sets.
///
/// Fields will be added, so end a literal with `..Profile::default()`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Profile {
    /// A name of at most [`MAX_NAME`] bytes without control characters; may be empty.
    pub name: Box<str>,
    /// At most [`MAX_ADDRESSES`] addresses, encoded by [`pack`](crate::pack), the best first. The record
    /// also has the node's features. If the addresses leave no bytes for those, the last
    /// address is left out with a warning.
    pub addresses: Vec<Bytes>,
    /// Application data of at most [`MAX_METADATA`] bytes. Other members fetch them when they have
    /// changed.
    pub metadata: Bytes,
}

/// The order of a member's records: by start first, then by number.
// Complete: records are ordered by these two, which are on the wire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    /// Higher with every start of the node: milliseconds since 1970 at that start.
    pub epoch: u64,
    /// Higher with every record of that start.
    pub n: u32,
}

/// Whether a member is alive or leaves.
// Complete: a record says that its member is alive or leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RecordState {
    /// It is alive.
    Alive,
    /// It has left, or is leaving. This is final for its epoch.
    Leaving,
}

/// Why a profile does not fit into a record. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum ProfileError {
    /// An address is longer than allowed.
    #[error("an address takes {0} bytes, {MAX_ADDRESS} are the limit; leave it out")]
    Address(usize),
    /// There are too many addresses.
    #[error("{0} addresses, {MAX_ADDRESSES} are the limit; list the best ones")]
    Addresses(usize),
    /// The metadata are too long.
    #[error("metadata of {0} bytes, {MAX_METADATA} are the limit; publish an address of the rest")]
    Metadata(usize),
    /// The name is too long.
    #[error("a name of {0} bytes, {MAX_NAME} are the limit; shorten it")]
    Name(usize),
    /// The name has a control character.
    #[error("a name has a control character; leave it out")]
    Unprintable,
    /// All addresses together are too long.
    #[error("the addresses take {0} bytes, {MAX_ADDRESSES_BYTES} are the limit; list fewer")]
    Places(usize),
    /// The ticket of the node is too long for a record.
    #[error("a ticket of {0} bytes, {MAX_TICKET} are the limit; have a shorter one issued")]
    Ticket(usize),
}

rumormill_primitives::readable_debug!(ProfileError);

/// Bytes of a name, at most.
pub const MAX_NAME: usize = 64;
/// Addresses of one record, at most.
pub const MAX_ADDRESSES: usize = 8;
/// Bytes of all addresses of one record with their lengths, at most.
pub const MAX_ADDRESSES_BYTES: usize = 320;
/// Bytes of metadata, at most.
pub const MAX_METADATA: usize = 512;
/// Bytes of the ticket in a record, at most. A ticket with a name of 64 bytes has 210.
pub const MAX_TICKET: usize = 224;
/// Bytes of a record, at most. Every packet has room for one.
pub const MAX_RECORD: usize = FIXED + MAX_NAME + MAX_ADDRESSES_BYTES + MAX_TICKET;

const FORMAT: u8 = 1;
const FIXED: usize = 1 + 1 + 32 + 8 + 8 + 4 + 8 + 16 + 1 + 1 + 1 + SIGNATURE_LEN;

impl Profile {
    /// Checks that it fits into a record.
    ///
    /// # Errors
    /// [`ProfileError`] for the first limit that it exceeds.
    pub fn check(&self) -> Result<(), ProfileError> {
        let longest = self.addresses.iter().map(Bytes::len).max().unwrap_or_default();
        let all: usize = self.addresses.iter().map(|address| 1 + address.len()).sum();
        match () {
            () if self.name.len() > MAX_NAME => Err(ProfileError::Name(self.name.len())),
            () if self.name.contains(char::is_control) => Err(ProfileError::Unprintable),
            () if self.addresses.len() > MAX_ADDRESSES => {
                Err(ProfileError::Addresses(self.addresses.len()))
            }
            () if longest > MAX_ADDRESS => Err(ProfileError::Address(longest)),
            () if all > MAX_ADDRESSES_BYTES => Err(ProfileError::Places(all)),
            () if self.metadata.len() > MAX_METADATA => {
                Err(ProfileError::Metadata(self.metadata.len()))
            }
            () => Ok(()),
        }
    }

    fn put(&self, buf: &mut BytesMut) {
        buf.put_slice(&metadata_hash(&self.metadata));
        put_short(buf, self.name.as_bytes());
        buf.put_u8(self.addresses.len() as u8);
        self.addresses.iter().for_each(|address| put_short(buf, address));
    }

    /// Reads a profile without its metadata, and their hash.
    fn read(rest: &mut &[u8]) -> Result<(Self, [u8; 16]), Malformed> {
        let metadata = array(rest)?;
        let name = short_slice(rest, MAX_NAME)?;
        let name = std::str::from_utf8(name).map_err(|_| Malformed::Unknown)?.into();
        let count = usize::from(rest.try_get_u8()?);
        if count > MAX_ADDRESSES {
            return Err(Malformed::Long);
        }
        let mut address = || short_slice(rest, MAX_ADDRESS).map(Bytes::copy_from_slice);
        let addresses = (0..count).map(|_| address()).collect::<Result<_, _>>()?;
        let profile = Self { name, addresses, metadata: Bytes::new() };
        profile.check().map_err(|_| Malformed::Long)?;
        Ok((profile, metadata))
    }
}

impl<S: Signer + ?Sized> ClusterSigner<S> {
    /// Checks that the ticket fits into a record.
    pub(crate) fn check(&self) -> Result<(), ProfileError> {
        match self.ticket().len() {
            len if len > MAX_TICKET => Err(ProfileError::Ticket(len)),
            _ => Ok(()),
        }
    }
}

/// The hash of metadata for a record; zeros if there are none.
pub(crate) fn metadata_hash(metadata: &[u8]) -> [u8; 16] {
    match metadata {
        [] => [0; 16],
        _ => {
            *blake3::hash(metadata).as_bytes().first_chunk().expect("invariant: 16 is less than 32")
        }
    }
}

fn put_short(buf: &mut BytesMut, slice: &[u8]) {
    buf.put_u8(slice.len() as u8);
    buf.put_slice(slice);
}

/// The fields of a record besides the profile.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordHeader {
    pub(crate) session: u64,
    pub(crate) version: Version,
    pub(crate) state: RecordState,
    pub(crate) issued: u64,
}

impl Record {
    /// Signs a record. The profile and the signer's ticket have been checked.
    pub(crate) fn sign(
        header: RecordHeader,
        profile: Profile,
        signer: &ClusterSigner<impl Signer + ?Sized>,
    ) -> Self {
        let node = signer.node();
        let ticket = signer.ticket();
        let RecordHeader { session, version, state, issued } = header;
        let mut buf = BytesMut::with_capacity(FIXED + 128);
        buf.put_u8(FORMAT);
        buf.put_u8(match state {
            RecordState::Alive => 1,
            RecordState::Leaving => 2,
        });
        buf.put_slice(&node.0);
        buf.put_u64(session);
        buf.put_u64(version.epoch);
        buf.put_u32(version.n);
        buf.put_u64(issued);
        profile.put(&mut buf);
        put_short(&mut buf, &ticket);
        let signature = signer.sign(Purpose::Record, &buf);
        buf.put_slice(&signature);
        let whole = buf.freeze();
        let Profile { name, addresses, metadata } = profile;
        let addresses = split_features(addresses);
        let metadata = metadata_hash(&metadata);
        Self { node, session, version, state, issued, name, addresses, metadata, ticket, whole }
    }

    /// Decodes a record without verifying it. It allocates by the bytes that arrived, never by the
    /// lengths that they claim.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn read(whole: &[u8]) -> Result<Self, Malformed> {
        let (signed, _) = whole.split_last_chunk::<SIGNATURE_LEN>().ok_or(Malformed::Short)?;
        let mut rest = signed;
        if rest.try_get_u8()? != FORMAT {
            return Err(Malformed::Version);
        }
        let state = match rest.try_get_u8()? {
            1 => RecordState::Alive,
            2 => RecordState::Leaving,
            _ => return Err(Malformed::Unknown),
        };
        let node = NodeId(array(&mut rest)?);
        let session = rest.try_get_u64()?;
        let version = Version { epoch: rest.try_get_u64()?, n: rest.try_get_u32()? };
        let issued = rest.try_get_u64()?;
        let (Profile { name, addresses, .. }, metadata) = Profile::read(&mut rest)?;
        let addresses = split_features(addresses);
        let ticket = Bytes::copy_from_slice(short_slice(&mut rest, MAX_TICKET)?);
        end(rest)?;
        let whole = Bytes::copy_from_slice(whole);
        Ok(Self { node, session, version, state, issued, name, addresses, metadata, ticket, whole })
    }

    /// Whether its member has signed it, for this cluster.
    pub(crate) fn is_genuine(&self, signer: &ClusterSigner<impl Signer + ?Sized>) -> bool {
        self.whole.split_last_chunk().is_some_and(|(signed, signature)| {
            signer.verifies(self.node, Purpose::Record, signed, signature)
        })
    }

    /// Whether both have the same content, apart from their versions, dates and conditions.
    pub(crate) fn has_same_content(&self, other: &Self) -> bool {
        let content = |of: &Self| (of.session, of.state, of.metadata);
        content(self) == content(other)
            && self.name == other.name
            && self.addresses.iter().map(unmarked).eq(other.addresses.iter().map(unmarked))
    }

    /// The encoded record, including the signature.
    pub fn whole(&self) -> &Bytes {
        &self.whole
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use rumormill_identity::SecretKey;

    use super::*;
    use crate::{encoding::tests::for_each_corruption, signed::signer::TestSigner};

    pub(crate) fn header(epoch: u64, n: u32) -> RecordHeader {
        RecordHeader {
            session: epoch,
            version: Version { epoch, n },
            state: RecordState::Alive,
            issued: 1_000_000,
        }
    }

    pub(crate) fn record(node: u8, epoch: u64, n: u32) -> Record {
        let profile = Profile { name: format!("n{node}").into(), ..Profile::default() };
        let signer = ClusterSigner::new(TestSigner(NodeId([node; 32])), "test");
        Record::sign(header(epoch, n), profile, &signer)
    }

    fn signer(seed: u8) -> ClusterSigner<SecretKey> {
        ClusterSigner::new(SecretKey::from_bytes(&[seed; 32]), "test")
    }

    fn profile() -> Profile {
        let addresses = ["tcp://10.0.0.1:7946", "udp://[fd00::1]:7946"];
        let pack = |text: &&str| crate::pack(&text.parse().unwrap()).unwrap();
        let addresses = addresses.iter().map(pack).collect();
        Profile { name: "ant".into(), addresses, metadata: vec![7; 9].into() }
    }

    /// A signer with a ticket.
    struct TicketSigner(Vec<u8>);

    impl Signer for TicketSigner {
        fn node(&self) -> NodeId {
            NodeId([1; 32])
        }

        fn sign(&self, purpose: Purpose, digest: &[u8; 32]) -> [u8; SIGNATURE_LEN] {
            TestSigner(self.node()).sign(purpose, digest)
        }

        fn ticket(&self) -> Bytes {
            self.0.clone().into()
        }
    }

    #[test]
    fn a_record_is_these_bytes() {
        let record = Record::sign(header(0x0102, 3), profile(), &signer(1));
        let hex: String = record.whole().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, include_str!("../../tests/record.hex").trim());
        let read = Record::read(record.whole()).unwrap();
        assert_eq!(read, record);
        assert!(read.is_genuine(&signer(2)), "any node can verify it");
        assert!(!read.is_genuine(&ClusterSigner::new(SecretKey::from_bytes(&[1; 32]), "other")));
        assert!(record.whole().len() <= 200, "five fit a packet");
    }

    #[test]
    fn no_bit_of_a_record_can_change() {
        let (record, signer) = (Record::sign(header(1, 1), profile(), &signer(1)), signer(2));
        for_each_corruption(record.whole(), |bytes| {
            let is_fine = Record::read(bytes).is_ok_and(|record| record.is_genuine(&signer));
            assert!(!is_fine, "{bytes:?}");
        });
    }

    #[test]
    fn profile_limits_hold_when_signing_and_when_reading() {
        let check = |profile: Profile, expected| assert_eq!(profile.check(), expected);
        let address = Bytes::from(vec![1; 64]);
        let with_addresses =
            |count| Profile { addresses: vec![address.clone(); count], ..Profile::default() };
        check(
            Profile { name: "a".repeat(65).into(), ..Profile::default() },
            Err(ProfileError::Name(65)),
        );
        check(Profile { name: "a\n".into(), ..Profile::default() }, Err(ProfileError::Unprintable));
        check(with_addresses(9), Err(ProfileError::Addresses(9)));
        check(with_addresses(5), Err(ProfileError::Places(325)));
        check(with_addresses(4), Ok(()));
        let metadata = Bytes::from(vec![1; MAX_METADATA + 1]);
        check(Profile { metadata, ..Profile::default() }, Err(ProfileError::Metadata(513)));
        let signer = ClusterSigner::new(TestSigner(NodeId([1; 32])), "test");
        let too_many = Record::sign(header(1, 1), with_addresses(9), &signer);
        assert_eq!(Record::read(too_many.whole()), Err(Malformed::Long));
        let largest = Profile {
            name: "a".repeat(64).into(),
            addresses: vec![vec![1; 79].into(); 4],
            ..with_addresses(0)
        };
        let ticketed = ClusterSigner::new(TicketSigner(vec![1; MAX_TICKET]), "test");
        let record = Record::sign(header(1, 1), largest, &ticketed);
        assert_eq!(record.whole().len(), MAX_RECORD);
        assert_eq!(Record::read(record.whole()), Ok(record));
        assert_eq!((ticketed.check(), signer.check()), (Ok(()), Ok(())));
        let too_long = ClusterSigner::new(TicketSigner(vec![1; MAX_TICKET + 1]), "test");
        assert_eq!(too_long.check(), Err(ProfileError::Ticket(225)));
    }

    #[test]
    fn a_later_start_beats_every_number() {
        assert!(Version { epoch: 1, n: u32::MAX } < Version { epoch: 2, n: 0 });
        assert!(Version { epoch: 2, n: 0 } < Version { epoch: 2, n: 1 });
    }
}

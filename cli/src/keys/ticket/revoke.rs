//! `rumormill ticket revoke`: adds tickets to a signed list of revocations.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    process::ExitCode,
};

use rumormill_endpoint::{Denied, MAX_REVOKED, Revocations, Ticket, seal::Cluster};
use rumormill_host::tickets::Ledger;
use rumormill_identity::{PublicKey, SecretKey};
use rumormill_primitives::atomic_file;
use rumormill_transport_api::{NodeId, excerpt};

use super::{Error, issue::cluster, show};
use crate::{Result, output};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A list has the revoked tickets of one issuer. Add the list to admission.revocations of one node, and that node passes
it on to all members. A revocation cannot be taken back.

Example: rumormill ticket revoke --cluster c --key issuer.key --list revoked db-7")]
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
    /// Serials are large numbers, which jq and spreadsheets round. A serial that seems to have been rounded is
    /// therefore refused, unless you pass this option
    #[arg(long)]
    exact: bool,
    /// The tickets to revoke. Give each as a node name, a node id, a ticket file, the text of a ticket, or a ticket's
    /// serial. If you name none, the command only creates the list
    #[arg(value_name = "TICKET")]
    tickets: Vec<String>,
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
    let issued = Ledger::of_key(&args.key).tickets().map_err(Error::from)?;
    for what in &args.tickets {
        list.serials.extend(args.serials(what, key.node(), &issued)?);
    }
    let count = list.serials.len();
    let path = &args.list;
    if MAX_REVOKED < count {
        return Err(Error::ListFull { path: path.clone(), count }.into());
    }
    if before == count && (list.version > 0 || path.exists()) {
        output::note(format_args!(
            "{} has these tickets already, and was not changed",
            path.display()
        ));
        return Ok(ExitCode::SUCCESS);
    }
    // The version goes up by one each time, so it never reaches the maximum.
    list.version = list.version.saturating_add(1);
    atomic_file::replace(path, &list.sign(&cluster, &key)).map_err(Error::writing(path))?;
    output::note(format_args!(
        "{} is version {} and holds {count} of {MAX_REVOKED} tickets",
        path.display(),
        list.version,
    ));
    Ok(ExitCode::SUCCESS)
}

impl Args {
    /// Returns the serials of all tickets that an argument stands for.
    fn serials(
        &self,
        what: &str,
        issuer: NodeId,
        issued: &[Ticket],
    ) -> std::result::Result<Vec<u64>, Error> {
        // An id comes first, since a node may have chosen another one's id as its name.
        let is_meant = |it: &&Ticket| match what.parse::<NodeId>() {
            Ok(node) => node == it.node,
            Err(_) => !what.is_empty() && *it.name == *what,
        };
        let serials: Vec<_> = issued.iter().filter(is_meant).map(|ticket| ticket.serial).collect();
        if let Ok(serial) = what.parse() {
            let is_known = self.exact || issued.iter().any(|ticket| ticket.serial == serial);
            return if !is_known && looks_rounded(serial) {
                Err(Error::Rounded { serial })
            } else {
                Ok([serials, vec![serial]].concat())
            };
        }
        let ticket = show::bytes(Path::new(what)).ok().and_then(|it| Ticket::unverified(&it).ok());
        let serial = ticket.filter(|(_, id)| *id == issuer).map(|(ticket, _)| ticket.serial);
        let serials: Vec<_> = serials.into_iter().chain(serial).collect();
        let ledger = Ledger::of_key(&self.key).path().into();
        if serials.is_empty() {
            Err(Error::NotIssued { what: excerpt(what), ledger })
        } else {
            Ok(serials)
        }
    }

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

/// Whether a number is what a 64-bit float makes of a long one: its exact value, or its shortest digits.
fn looks_rounded(serial: u64) -> bool {
    let float = serial as f64;
    let forms = [format!("{float}"), format!("{float:.0}")];
    serial > 1 << 53 && forms.contains(&serial.to_string())
}

const NO_LIST: &str =
    "no list of revocations; name another file, or copy it again, unchanged: it is no text";

//! `rumormill ticket show`: prints a ticket or a list of revocations, and whether it is valid.

use std::{
    fs::{self, File},
    io::Read,
    path::{Path, PathBuf},
    process::ExitCode,
};

use encoding_rs::UTF_8;
use rumormill_endpoint::{Admission, MAX_REVOKED, Revocations, Ticket, Tickets, seal::Cluster};
use rumormill_host::tickets::ticket_from_text;
use rumormill_identity::PublicKey;
use rumormill_transport_api::NodeId;
use serde_json::{Value, json};

use super::{Error, issue::cluster};
use crate::{
    Result,
    output::{
        self,
        timestamp::{self, SECONDS_PER_DAY, Timestamp},
    },
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --cluster and --issuer, the signature is not checked. Exits with 1 if the ticket is
not valid: signed by another key, issued for another cluster, or expired.

Example: rumormill ticket show node.ticket --cluster c --issuer NODEID")]
pub(super) struct Args {
    /// A ticket, as a file or as text, or a list of revocations
    file: PathBuf,
    /// The cluster for which it should be valid
    #[arg(long, value_name = "NAME", requires = "issuers", value_parser = cluster)]
    cluster: Option<String>,
    /// An issuer that may have signed it; repeatable
    #[arg(long = "issuer", id = "issuers", value_name = "NODEID", requires = "cluster")]
    issuers: Vec<NodeId>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// The content of a file.
enum Signed {
    List(Revocations),
    Ticket { ticket: Ticket, issuer: NodeId },
}

/// A row of the output: its name, and its value in JSON and as text. Those with `_text` in their name
/// are in JSON alone: they repeat numbers that many programs round, as `jq` does.
type Row = (&'static str, Value, String);

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    let bytes = bytes(&args.file)?;
    let signed = Signed::read(&args.file, &bytes)?;
    let is_genuine = args.cluster.as_ref().map(|cluster| {
        let issuers: Vec<_> = args.issuers.iter().filter_map(|it| PublicKey::of(*it)).collect();
        signed.is_genuine(&bytes, &Cluster::named(cluster), issuers)
    });
    let now = timestamp::since_epoch().as_secs();
    let mut rows = signed.rows(now);
    rows.push(verdict(is_genuine));
    print(rows, args.json)?;
    if is_genuine != Some(false) && !signed.has_expired(now) {
        Ok(ExitCode::SUCCESS)
    } else {
        Ok(ExitCode::FAILURE)
    }
}

fn print(rows: Vec<Row>, json: bool) -> Result<()> {
    if json {
        let fields = rows.into_iter().map(|(name, value, _)| (name.to_owned(), value));
        return output::json(&Value::Object(fields.collect()));
    }
    let mut rows = rows.iter().filter(|(name, ..)| !name.ends_with("_text"));
    rows.try_for_each(|(name, _, text)| output::line(format_args!("{name:<9} {text}")))
}

fn verdict(is_genuine: Option<bool>) -> Row {
    let text = match is_genuine {
        Some(true) => "yes",
        Some(false) => "no: it was signed by another key, or for another cluster",
        None => "not checked; give --cluster and --issuer",
    };
    ("verified", json!(is_genuine), text.into())
}

impl Signed {
    fn read(path: &Path, bytes: &[u8]) -> std::result::Result<Self, Error> {
        if let Ok((ticket, issuer)) = Ticket::unverified(bytes) {
            return Ok(Self::Ticket { ticket, issuer });
        }
        let problem = "neither a ticket nor a list of revocations";
        let malformed = |_| Error::Malformed { path: path.into(), problem };
        Revocations::unverified(bytes).map(Self::List).map_err(malformed)
    }

    fn is_genuine(&self, bytes: &[u8], cluster: &Cluster, issuers: Vec<PublicKey>) -> bool {
        match self {
            Self::List(_) => Revocations::open(cluster, bytes, &issuers).is_ok(),
            Self::Ticket { ticket, .. } => {
                let admission = Admission::Tickets(Tickets::by(issuers).into());
                // At time 0, since an expired ticket is reported by `has_expired`.
                admission.admit(cluster, ticket.node, bytes, 0).is_ok()
            }
        }
    }

    fn has_expired(&self, now: u64) -> bool {
        matches!(self, Self::Ticket { ticket, .. } if ticket.not_after < now)
    }

    fn rows(&self, now: u64) -> Vec<Row> {
        let same = |name, text: String| (name, json!(text), text);
        match self {
            Self::List(list) => {
                let serials: Vec<_> = list.serials.iter().map(u64::to_string).collect();
                vec![
                    same("kind", "revocations".into()),
                    same("issuer", list.issuer.to_string()),
                    ("version", json!(list.version), list.version.to_string()),
                    ("serials", json!(list.serials), serials.join(" ")),
                    ("serials_text", json!(serials), String::new()),
                ]
            }
            Self::Ticket { ticket, issuer } => {
                let not_after = ticket.not_after;
                let left = remaining(not_after, now);
                vec![
                    same("kind", "ticket".into()),
                    same("node", ticket.node.to_string()),
                    ("name", json!(ticket.name), format!("{:?}", ticket.name)),
                    same("issuer", issuer.to_string()),
                    ("serial", json!(ticket.serial), ticket.serial.to_string()),
                    same("serial_text", ticket.serial.to_string()),
                    ("expires", json!(not_after), format!("{} ({left})", Timestamp(not_after))),
                ]
            }
        }
    }
}

fn remaining(until: u64, now: u64) -> String {
    match until.checked_sub(now) {
        Some(left) if left < SECONDS_PER_DAY => "in less than a day".into(),
        Some(left) => format!("in {} days", left / SECONDS_PER_DAY),
        None => "it has expired".into(),
    }
}

/// Reads a file that holds a ticket or a list, up to the largest size of either.
pub(super) fn bytes(path: &Path) -> std::result::Result<Vec<u8>, Error> {
    if let Some(Ok(ticket)) = path.to_str().map(ticket_from_text) {
        return Ok(ticket.into());
    }
    // Checked first, since opening a pipe would wait for its writer.
    let metadata = fs::metadata(path).map_err(Error::reading(path))?;
    let mut bytes = Vec::new();
    if metadata.is_file() {
        let file = File::open(path).map_err(Error::reading(path))?;
        file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes).map_err(Error::reading(path))?;
    }
    if let Ok(ticket) = ticket_from_text(&UTF_8.decode(&bytes).0) {
        return Ok(ticket.into());
    }
    if (1..=MAX_FILE_BYTES).contains(&(bytes.len() as u64)) {
        Ok(bytes)
    } else {
        let problem = "neither a ticket nor a list of revocations";
        Err(Error::Malformed { path: path.into(), problem })
    }
}

/// Bytes of a list with as many serials as it can hold, its header and its signature.
const MAX_FILE_BYTES: u64 = 8 * MAX_REVOKED as u64 + 1 + 8 + 32 + 64;

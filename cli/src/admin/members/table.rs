//! The table of members.

use std::collections::{BTreeMap, HashMap};

use rumormill_host::json::{AddressFailure, Member, RouteFault, Routes};
use rumormill_transport_api::NodeId;

use crate::{
    admin::member_names::{enumerate, label},
    output::{
        columns::{GAP, Style, align, cut, display_width, escape, wrap},
        names::shorten,
    },
};

/// Formats members as a table. A pipe gets whole values. A terminal gets what fits, and below it a
/// message for each live member that cannot be reached, and for each cause of a fallback.
pub(super) fn table(members: &[&Member], names: &HashMap<&str, &str>, style: Style) -> Vec<String> {
    let rows: Vec<_> = members.iter().map(|member| Row::of(member, names, style)).collect();
    match style {
        Style::Terminal(width) => {
            let notes = rows.iter().filter(|row| row.is_missed());
            let notes = notes.map(|row| row.note(style)).chain(fallback_notes(members));
            let notes = notes.flat_map(|note| wrap("", &note, width));
            fit(&rows, style).into_iter().chain(notes).collect()
        }
        Style::Pipe => {
            let head = HEADS.iter().chain(&["WHY"]).map(|head| (*head).to_owned()).collect();
            let cells = rows.iter().map(|row| {
                let mut cells = row.cells.to_vec();
                // The only address is in the column before.
                let address = format!("{}: ", cells[HEADS.len() - 1]);
                cells.push(or_dash(
                    row.reasons.strip_prefix(&address).unwrap_or(&row.reasons).into(),
                ));
                cells
            });
            align(&[head].into_iter().chain(cells).collect::<Vec<_>>(), HEADS.len() + 1)
        }
    }
}

/// Formats members as a table of their readiness and tags.
pub(super) fn tag_table(members: &[&Member], style: Style) -> Vec<String> {
    let head = ["STATUS", "NODE", "NAME", "READINESS", "TAGS"].map(String::from);
    let rows = members.iter().map(|member| {
        let tags: Vec<_> =
            member.tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let status = status_of(member) + if member.is_self { "*" } else { "" };
        let readiness = escape(member.readiness.as_deref().unwrap_or_default());
        [status, style.id(&member.node), escape(&member.name), readiness, escape(&tags.join(","))]
            .map(or_dash)
    });
    let columns = head.len();
    align(&[head].into_iter().chain(rows).map(Vec::from).collect::<Vec<_>>(), columns)
}

/// A member, in whole and escaped values.
struct Row {
    cells: [String; HEADS.len()],
    reasons: String,
    reach: Reach,
    is_live: bool,
}

/// Whether a member can be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    No,
    /// No conn is open, and none of its addresses has failed.
    Unknown,
    Yes,
}

impl Row {
    fn of(member: &Member, names: &HashMap<&str, &str>, style: Style) -> Self {
        let seconds = |seconds: Option<f64>| seconds.filter(|seconds| 0.0 <= *seconds);
        let reach = match member.reachable {
            Some(true) => Reach::Yes,
            Some(false) => Reach::No,
            None => Reach::Unknown,
        };
        let is_live = matches!(&*member.status, "alive" | "suspected");
        let mark = if member.is_self { "*" } else { "" };
        // The node itself may listen at other addresses than it advertises.
        let addresses = member.advertised.as_ref().unwrap_or(&member.addresses);
        let addresses: Vec<_> = addresses.iter().map(|addr| escape(addr)).collect();
        let routes = member.routes.clone().unwrap_or_default();
        let reached = match (reach, routes.relay.as_deref().or(member.through.as_deref())) {
            (Reach::Yes, Some(relay)) => {
                let name = names.get(relay).filter(|name| !name.is_empty());
                format!("through {}", name.map_or_else(|| escape(relay), |it| escape(it)))
            }
            (Reach::Yes, None) => escape(&transports_in_use(member, &routes)),
            (Reach::No, _) if is_live => "UNREACHABLE".into(),
            (Reach::No, _) => "no".into(),
            (Reach::Unknown, _) => String::new(),
        };
        let cells = [
            status_of(member) + mark,
            escape(&member.node),
            escape(&member.name),
            reached,
            seconds(member.round_trip_seconds).map_or_else(String::new, |it| round_trip(it, style)),
            seconds(member.silent_seconds).map_or_else(String::new, |it| style.age(it)),
            seconds(member.status_seconds).map_or_else(String::new, |it| style.age(it)),
            addresses.join(" "),
        ];
        let reasons = match reach {
            Reach::Yes => {
                let failed = routes
                    .failed
                    .iter()
                    .map(|it| escape(&format!("{}: {}", it.address, it.reason)));
                failed.collect::<Vec<_>>().join("; ")
            }
            Reach::No | Reach::Unknown => reasons(&member.failures),
        };
        Self { cells: cells.map(or_dash), reasons, reach, is_live }
    }

    /// Whether others take the member for alive, and this node cannot reach it.
    fn is_missed(&self) -> bool {
        self.is_live && self.reach == Reach::No
    }

    fn note(&self, style: Style) -> String {
        let [_, node, name, ..] = &self.cells;
        let member = if name == "-" { style.id(node) } else { name.clone() };
        if self.reasons.is_empty() {
            format!("{member} cannot be reached: it advertises no address")
        } else {
            format!("{member} cannot be reached: {}", self.reasons)
        }
    }
}

/// Returns the transports of calls and probes, as in `tcp+udp`.
fn transports_in_use(member: &Member, routes: &Routes) -> String {
    let mut used: Vec<_> =
        [&routes.calls, &routes.probes].into_iter().flatten().map(String::as_str).collect();
    used.dedup();
    let text =
        if used.is_empty() { member.transport.clone().unwrap_or_default() } else { used.join("+") };
    if routes.fault == Some(RouteFault::Fallback) { format!("{text},FALLBACK") } else { text }
}

/// Returns a message for each transport that has failed, and one for the members that need a relay.
fn fallback_notes(members: &[&Member]) -> Vec<String> {
    let mut failed = BTreeMap::<_, (_, Vec<_>)>::new();
    let mut relayed = Vec::new();
    for member in members {
        let Some(routes) = &member.routes else { continue };
        let name = label(&member.name, &member.node);
        if routes.fault == Some(RouteFault::Relayed) {
            relayed.push(name);
            continue;
        }
        for transport in &routes.failed {
            failed.entry(&transport.transport).or_insert((transport, Vec::new())).1.push(name);
        }
    }
    let notes = failed.into_iter().map(|(transport, (first, names))| {
        format!(
            "{transport} does not reach {} ({}: {})",
            enumerate(names),
            first.address,
            first.reason
        )
    });
    let relayed =
        (!relayed.is_empty()).then(|| format!("only a relay reaches {}", enumerate(relayed)));
    notes
        .chain(relayed)
        .map(|note| note + "; check the firewalls, and run `rumormill ping --all`")
        .collect()
}

fn status_of(member: &Member) -> String {
    if member.replaced_by.is_some() {
        "replaced".into()
    } else {
        match member.readiness.as_deref() {
            Some("degraded") => "degraded".into(),
            Some(readiness) if readiness != "ready" && member.status == "alive" => {
                escape(readiness)
            }
            _ => escape(&member.status),
        }
    }
}

/// Formats why addresses do not lead to a member.
fn reasons(failures: &[AddressFailure]) -> String {
    let failures = failures.iter();
    let texts = failures.map(|failure| escape(&format!("{}: {}", failure.address, failure.reason)));
    texts.collect::<Vec<_>>().join("; ")
}

fn or_dash(text: String) -> String {
    if text.is_empty() { "-".into() } else { text }
}

/// Formats the rows for a terminal. If whole values do not fit, ids are shortened first, then the
/// addresses are cut, and then the names.
fn fit(rows: &[Row], style: Style) -> Vec<String> {
    let head = HEADS.map(String::from).to_vec();
    let whole = rows.iter().map(|row| row.cells.to_vec());
    let mut rows: Vec<_> = [head].into_iter().chain(whole).collect();
    let width = |rows: &[Vec<String>]| {
        align(rows, HEADS.len()).iter().map(|line| display_width(line)).max().unwrap_or_default()
    };
    if width(&rows) <= style.width() {
        return align(&rows, HEADS.len());
    }
    // A relay may have no row of its own.
    let relay = |row: &[String]| row[3].strip_prefix("through ").map(String::from);
    let relays = rows.iter().filter_map(|row| relay(row));
    let short = shorten(rows.iter().map(|row| row[2].clone()).chain(relays), MAX_NAME_WIDTH);
    for row in &mut rows {
        row[1] = style.id(&row[1]);
        row[3] = match relay(row).filter(|relay| relay.parse::<NodeId>().is_err()) {
            Some(relay) => format!("through {}", short[&relay]),
            None => cut(&row[3], "through ".len() + MAX_NAME_WIDTH),
        };
    }
    let without_addresses: Vec<_> =
        rows.iter().map(|row| row[..HEADS.len() - 1].to_vec()).collect();
    let needed = width(&without_addresses) + GAP.len() + MIN_ADDRESS_WIDTH;
    if style.width() < needed {
        rows.iter_mut().for_each(|row| row[2] = short[&row[2]].clone());
    }
    let addresses: Vec<_> = rows.iter_mut().filter_map(Vec::pop).collect();
    let lines = align(&rows, HEADS.len());
    let used = lines.iter().map(|line| display_width(line)).max().unwrap_or_default() + GAP.len();
    let room = style.width().saturating_sub(used);
    if room < MIN_ADDRESS_WIDTH {
        return lines.iter().map(|line| cut(line, style.width())).collect();
    }
    let lines = lines.into_iter().zip(addresses).map(|(line, it)| vec![line, cut(&it, room)]);
    align(&lines.collect::<Vec<_>>(), 2)
}

fn round_trip(seconds: f64, style: Style) -> String {
    let millis = seconds * 1e3;
    match style {
        Style::Pipe => format!("{millis:.3}ms"),
        Style::Terminal(_) if millis < 10.0 => format!("{millis:.1}ms"),
        Style::Terminal(_) => format!("{millis:.0}ms"),
    }
}

const HEADS: [&str; 8] = ["STATUS", "NODE", "NAME", "REACHED", "RTT", "HEARD", "FOR", "ADDRESSES"];
/// Columns of a name on a terminal that is too narrow for whole ones.
const MAX_NAME_WIDTH: usize = 16;
/// Columns below which no addresses are shown on a terminal.
const MIN_ADDRESS_WIDTH: usize = 16;

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    const ID: &str = "node1qyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqsnp67e9";
    const LONG: &str = "udp://a-very-long-name-of-a-host.example.com:7946";

    fn members() -> Vec<Member> {
        let member = |name: &str, more: Value| {
            let mut member = json!({ "node": ID, "name": name, "standing": "alive", "self": false,
                "addresses": [LONG, LONG], "status_seconds": 7_300.5, "silent_seconds": 0.4 });
            member.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            member
        };
        let members = vec![
            json!({ "node": ID, "name": "us", "standing": "alive", "addresses": [], "self": true }),
            member(
                "\u{1b}[2J日本語日本語日本語日本語",
                json!({ "reachable": true, "transport": "udp",
                "round_trip_seconds": 0.000_43 }),
            ),
            member("", json!({ "reachable": true, "transport": "relay", "through": "node1relay" })),
            member(
                "db-3",
                json!({ "reachable": false, "standing": "suspected", "failures": [
                { "address": LONG, "reason": "refused\u{1b}[31m" },
                { "address": "tcp://10.0.0.1:1", "reason": "no answer within 5s" },
            ] }),
            ),
            member("gone", json!({ "reachable": false, "standing": "failed" })),
        ];
        from_value(members.into()).unwrap()
    }

    #[test]
    fn a_terminal_gets_what_fits_and_whole_reasons() {
        let members = members();
        let names = HashMap::from([("node1relay", "db-1")]);
        for width in [40, 80, 200] {
            let lines = table(&members.iter().collect::<Vec<_>>(), &names, Style::Terminal(width));
            let (rows, notes) = lines.split_at(1 + members.len());
            assert!(rows.iter().all(|line| display_width(line) <= width), "{lines:#?}");
            assert!(lines.iter().all(|line| !line.contains('\u{1b}')), "{lines:#?}");
            let reasons =
                format!("{LONG}: refused\\u{{1b}}[31m; tcp://10.0.0.1:1: no answer within 5s");
            assert_eq!(notes.join(" "), format!("db-3 cannot be reached: {reasons}"));
            let words = notes.iter().filter(|line| width < display_width(line));
            assert!(words.clone().all(|line| !line.contains(' ')), "{notes:#?}");
            assert_eq!(lines[0].contains("ADDRESSES"), width == 200);
        }
        let lines = table(&members.iter().collect::<Vec<_>>(), &names, Style::Terminal(100));
        assert!(lines[2].contains("…語日本語  "), "{lines:#?}");
        assert!(lines[1].starts_with("alive*     node1qyqszqgp…  us "), "{lines:#?}");
        assert!(lines[2].contains("  udp           0.4ms  0s     2h"), "{lines:#?}");
        assert!(lines[3].contains("  through db-1  "), "{lines:#?}");
        assert!(lines[4].contains("  UNREACHABLE  "), "{lines:#?}");
    }

    #[test]
    fn a_wide_terminal_gets_whole_values() {
        let name = "a-name-of-more-than-16-letters";
        let member = json!({ "node": ID, "name": name, "standing": "alive", "reachable": true,
            "transport": "relay", "through": ID, "advertised": ["tcp://10.0.0.1:7946"] });
        let member = from_value(member).unwrap();
        let line = |width| table(&[&member], &HashMap::new(), Style::Terminal(width)).remove(1);
        let whole =
            format!("alive   {ID}  {name}  through {ID}  -    -      -    tcp://10.0.0.1:7946");
        assert_eq!((display_width(&whole), line(display_width(&whole))), (214, whole));
        // Names stay whole while there is room for them beside short ids.
        let short = format!("alive   node1qyqszqgp…  {name}  through node1qyqszqgpqy…  ");
        assert!(line(213).starts_with(&short) && line(213).ends_with("tcp://10.0.0.1:7946"));
        assert!(line(80).starts_with("alive   node1qyqszqgp…  a-name-…-letters  "));
    }

    #[test]
    fn members_on_a_fallback_are_marked_and_share_a_note() {
        let member = |name: &str, routes: &Value| -> Member {
            let member =
                json!({ "name": name, "standing": "alive", "reachable": true, "routes": routes });
            from_value(member).unwrap()
        };
        let failed = json!([{ "transport": "tcp", "address": "tcp://b:1", "reason": "refused" }]);
        let blocked =
            json!({ "fault": "fallback", "calls": "udp", "probes": "udp", "failed": failed });
        let healthy = member("a", &json!({ "calls": "tcp", "probes": "udp" }));
        let members = [&healthy, &member("b", &blocked), &member("c\u{1b}", &blocked)];
        let lines = table(&members, &HashMap::new(), Style::Terminal(200));
        assert!(
            lines[1].contains("  tcp+udp  ") && lines[2].contains("  udp,FALLBACK  "),
            "{lines:#?}"
        );
        let note = "tcp does not reach b and c\\u{1b} (tcp://b:1: refused); check the firewalls";
        assert!(lines.len() == 5 && lines[4].starts_with(note), "{lines:#?}");
    }

    #[test]
    fn pods_and_their_relays_can_be_told_apart() {
        let pod = |end: &str| format!("checkout-service-7d9f8b6c54-{end}");
        let member = |end: &str| -> Member {
            let member = json!({ "node": ID, "name": pod(end), "standing": "alive",
                "reachable": true, "transport": "relay", "through": "node1relay" });
            from_value(member).unwrap()
        };
        let relay = pod("zt5mw");
        let names = HashMap::from([("node1relay", &*relay)]);
        let lines = table(&[&member("x2k9p"), &member("7hq4d")], &names, Style::Terminal(80));
        for (line, end) in lines[1..].iter().zip(["x2k9p", "7hq4d"]) {
            let cells = format!("  checkou…54-{end}  through checkou…54-zt5mw");
            assert!(line.contains(&cells), "{lines:#?}");
        }
    }

    #[test]
    fn a_pipe_gets_whole_values() {
        let members = members();
        let lines = table(&members.iter().collect::<Vec<_>>(), &HashMap::new(), Style::Pipe);
        assert_eq!(lines.len(), 1 + members.len());
        for line in &lines[2..] {
            assert!(line.contains(ID) && line.contains(&format!("  {LONG} {LONG}")), "{lines:#?}");
        }
        assert!(lines[2].contains("日本語日本語日本語日本語") && !lines[2].contains('\u{1b}'));
        assert!(lines[4].ends_with("tcp://10.0.0.1:1: no answer within 5s"), "{lines:#?}");
        assert!(lines[2].contains("  0.430ms  0.400s  7300.500s  "), "{lines:#?}");
        assert!(lines[3].contains("  through node1relay  "), "{lines:#?}");
        assert_eq!(table(&[], &HashMap::new(), Style::Pipe).len(), 1);
    }
}

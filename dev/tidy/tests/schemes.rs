//! Checks that the core learns what addresses mean from transports, and not from their schemes.

use rumormill_tidy::{
    Finding, assert_clean,
    tree::{self, File},
};

#[test]
fn only_the_listed_places_name_a_scheme() {
    let is_checked = |file: &&File| {
        let is_exempt = EXEMPT.iter().any(|path| file.path.starts_with(path));
        (!is_exempt || file.path.starts_with("transport-api/")) && !file.path.contains("tests")
    };
    let unlisted = |file: &File| {
        let listed = LISTED.iter().find(|(path, ..)| *path == file.path);
        let found = named_schemes(file);
        if listed.is_some_and(|(_, lines, _)| found.len() <= *lines) { Vec::new() } else { found }
    };
    assert_clean(tree::files("rs").iter().filter(is_checked).flat_map(unlisted));
}

#[test]
fn the_list_leaves_no_room_for_new_places() {
    for (path, lines, reason) in LISTED {
        let found = named_schemes(&File::new(path, &tree::text(path)));
        assert_eq!(found.len(), *lines, "{path}: {reason}");
    }
}

#[test]
fn lists_and_branches_are_found() {
    for (code, count) in [
        (r#"const OVER_UDP: [&str; 2] = ["quic", "udp"];"#, 1),
        (r#"if text.starts_with("ws://") {"#, 1),
        (r#"if scheme.starts_with("nats+") {"#, 1),
        (r#"if addr.scheme() == "new" {"#, 1),
        (r#"#[cfg(feature = "tls")]"#, 0),
        (r#"/// As with "tcp"."#, 0),
        ("\nmod tests {\n\"tcp\"", 0),
    ] {
        assert_eq!(named_schemes(&File::new("a.rs", code)).len(), count, "{code}");
    }
}

fn named_schemes(file: &File) -> Vec<Finding> {
    let remedy = "ask the transport, by `caps`, `describe_addr` or `check_addr`";
    let source = file.text.split("mod tests {").next().unwrap_or_default();
    let is_scheme =
        |text: &str| text.trim_end_matches("://").split('+').any(|part| SCHEMES.contains(&part));
    let names_scheme = |line: &str| {
        let mut literals = line.split('"').skip(1).step_by(2);
        literals.any(is_scheme)
            || ["scheme() == \"", "scheme() != \""].iter().any(|code| line.contains(code))
    };
    (1..)
        .zip(source.lines().map(str::trim))
        .filter(|(_, line)| !line.starts_with("//") && !line.contains("feature = "))
        .filter(|(_, line)| names_scheme(line))
        .map(|(number, line)| Finding::new(&file.path, number, line, remedy))
        .collect()
}

/// Code that has its own schemes, links transports, or is not shipped.
const EXEMPT: &[&str] =
    &["broker/src/nats/", "dev/", "examples/", "rumormill/src/transports.rs", "transport-"];
const SCHEMES: &[&str] = &[
    "dtls",
    "mem",
    "nats",
    "nats-leaf",
    "pipe",
    "quic",
    "relay",
    "stdio",
    "tcp",
    "tls",
    "udp",
    "unix",
    "ws",
    "wss",
    "wt",
];
/// The files that name a scheme, in how many lines, and why.
const LISTED: &[(&str, usize, &str)] = &[
    ("cli/src/admin/routes/table.rs", 1, "the admin API reports a relay in place of a transport"),
    ("cli/src/admin/status.rs", 1, "the admin API reports a relay in place of a transport"),
    ("cli/src/broker/conn.rs", 1, "explains that nats is no transport"),
    ("cli/src/broker/server/flags.rs", 1, "the flag --nats"),
    ("cli/src/demo.rs", 2, "the default transports of the demo"),
    ("cli/src/error.rs", 1, "explains that nats is no transport"),
    ("cli/src/lib.rs", 1, "starts faster on Windows, before the arguments are parsed"),
    ("cli/src/node/defaults.rs", 2, "the defaults for an address without a scheme"),
    (
        "node/discovery-sources/src/kubernetes/page.rs",
        3,
        "the default for a port that is named tls",
    ),
    ("node/discovery/src/template.rs", 1, "the default for a node without listeners"),
    ("core/gossip/src/relay/any_conn.rs", 1, "the scheme of relays"),
    ("node/node/src/addresses/advertise.rs", 1, "asks the dial policy about an IP address"),
    ("node/host/src/admin/addr.rs", 2, "the admin API uses no transport"),
    ("node/config/src/broker.rs", 2, "keys that take a socket or a socket file"),
    ("node/config/src/checks/listeners.rs", 2, "keys that take a socket or a socket file"),
    ("node/config/src/key.rs", 1, "an example in a message"),
    ("node/config/src/nats_listener.rs", 2, "the listeners for NATS use no transport"),
    ("node/config/src/rule/text.rs", 1, "an example in a message"),
    ("node/node/src/join/dial.rs", 1, "tries TCP to explain why a join over UDP gets no reply"),
    (
        "node/node/src/node_core/routes.rs",
        1,
        "the admin API reports a relay in place of a transport",
    ),
    ("rumormill/src/testing/transports.rs", 2, "simulated clusters run on mem"),
    ("transport-api/src/addr_syntax/assumed.rs", 3, "for code that has no transport to ask"),
];

//! Checks that the core learns what addresses mean from transports, and not from their schemes.

use rumormill_tidy::{
    Finding, assert_clean,
    tree::{self, File},
};

#[test]
fn the_core_names_no_transport() {
    let is_checked = |file: &&File| {
        CORE.iter().any(|path| file.path.starts_with(path)) && !file.path.contains("tests")
    };
    assert_clean(tree::files("rs").iter().filter(is_checked).flat_map(named_schemes));
}

#[test]
fn lists_and_branches_are_found() {
    for (code, count) in [
        (r#"const OVER_UDP: [&str; 2] = ["quic", "udp"];"#, 1),
        (r#"if text.starts_with("ws://") {"#, 1),
        ("None if addr.is_url() => (),", 1),
        (r#"/// As with "tcp"."#, 0),
        ("\nmod tests {\n\"tcp\"", 0),
    ] {
        assert_eq!(named_schemes(&File::new("a.rs", code)).len(), count, "{code}");
    }
}

fn named_schemes(file: &File) -> Vec<Finding> {
    let remedy = "ask the transport, by `caps` or `describe_addr`";
    let source = file.text.split("mod tests {").next().unwrap_or_default();
    let names_scheme = |line: &str| {
        let mut literals = line.split('"').skip(1).step_by(2);
        line.contains(".is_url()")
            || literals.any(|text| SCHEMES.contains(&text.trim_end_matches("://")))
    };
    (1..)
        .zip(source.lines().map(str::trim))
        .filter(|(_, line)| !line.starts_with("//") && !line.starts_with(TCP_PROBE))
        .filter(|(_, line)| names_scheme(line))
        .map(|(number, line)| Finding::new(&file.path, number, line, remedy))
        .collect()
}

const CORE: [&str; 3] = ["endpoint/src/", "gossip/src/", "node/src/join"];
const SCHEMES: [&str; 12] =
    ["dtls", "mem", "pipe", "quic", "stdio", "tcp", "tls", "udp", "unix", "ws", "wss", "wt"];
/// A join that gets no reply over UDP tries the same port with this transport, to explain the failure.
const TCP_PROBE: &str = r#"Addr::new("tcp", "#;

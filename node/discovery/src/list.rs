//! The text form of a list of candidates, which files and programs have.

use encoding_rs::UTF_8;
use rumormill_primitives::BareIpv6;
use rumormill_transport_api::{NodeId, excerpt};

use crate::{Candidate, Error, MAX_CANDIDATES, Template};

/// The length of a list. Read one byte more, so that [`parse_list`] notices a longer one.
pub const MAX_LIST_BYTES: usize = 1 << 20;

/// Parses a list of candidates in UTF-8, or in UTF-16 with a byte order mark. It may have any line ends.
///
/// White space, commas and semicolons separate the candidates, and `#` starts a comment. Quotes, the brackets
/// of a list in JSON or YAML, and the dashes of YAML are skipped. A candidate is an address, `host:port`, an IP
/// address, or a name with a dot; a node id may follow it.
///
/// ```
/// # mod rumormill { pub use rumormill_discovery as discovery; }
/// use rumormill::discovery::{Template, parse_list};
///
/// let found = parse_list(b"tls://10.0.0.1:7000  # the first\n10.0.0.2\n", &Template::default())?;
/// assert_eq!(found[1].addr.to_string(), "tcp://10.0.0.2:7946");
/// # Ok::<(), rumormill_discovery::Error>(())
/// ```
///
/// # Errors
/// [`Error::Partial`] with the valid lines, if a line is invalid or the list is too long.
pub fn parse_list(bytes: &[u8], template: &Template) -> Result<Vec<Candidate>, Error> {
    let mut text = UTF_8.decode(&bytes[..bytes.len().min(MAX_LIST_BYTES)]).0.into_owned();
    let mut found = Vec::new();
    let mut problem = None;
    if bytes.len() > MAX_LIST_BYTES {
        // The last word is cut short.
        text.truncate(text.rfind(char::is_whitespace).unwrap_or(0));
        problem = Some("the list is longer than 1 MiB; list only some members".to_owned());
    }
    let lines = text.lines().flat_map(|line| line.split('\r'));
    for (number, line) in (1_usize..).zip(lines) {
        match parse_line(line, template) {
            Ok(candidates) => found.extend(candidates),
            Err(error) => problem = problem.or_else(|| Some(format!("line {number}: {error}"))),
        }
        if found.len() > MAX_CANDIDATES {
            found.truncate(MAX_CANDIDATES);
            problem = Some(format!("the list has over {MAX_CANDIDATES} addresses; list only some"));
            break;
        }
    }
    match problem {
        Some(problem) => Err(Error::partial(found, problem)),
        None => Ok(found),
    }
}

fn parse_line(line: &str, template: &Template) -> Result<Vec<Candidate>, Error> {
    let mut found: Vec<Candidate> = Vec::new();
    for word in words(line).take(2 * MAX_CANDIDATES + 1) {
        match (found.last_mut(), word.parse::<NodeId>()) {
            (Some(last), Ok(node)) => last.node = Some(node),
            _ => found.push(parse_word(word, template)?),
        }
    }
    Ok(found)
}

/// Returns the words of a line without its comment and its punctuation.
fn words(line: &str) -> impl Iterator<Item = &str> {
    // Files that were joined have byte order marks within, and those of DOS end with 0x1a.
    let is_space = |c: char| c.is_whitespace() || "\u{feff}\u{200b}\u{1a}".contains(c);
    let mut has_ended = false;
    let words = line.split(is_space).map_while(move |word| {
        if has_ended {
            return None;
        }
        // In an address without a port, and in options, punctuation is a part of the address.
        let is_literal = word.starts_with(|c: char| c.is_ascii_lowercase())
            && word
                .split_once("://")
                .is_some_and(|(_, rest)| !rest.contains(':') || rest.contains('?'));
        // A comma before white space separates in any case.
        let word = word.trim_end_matches(',');
        let comment = word.find('#').filter(|_| !is_literal);
        has_ended = comment.is_some();
        let is_punctuation =
            move |c| !is_literal && ",;\"'\u{2018}\u{2019}\u{201c}\u{201d}".contains(c);
        Some(word[..comment.unwrap_or(word.len())].split(is_punctuation))
    });
    words
        .flatten()
        .map(without_list_brackets)
        .filter(|word| !matches!(*word, "" | "-" | "---" | "..."))
}

/// Removes the brackets of a list, and keeps those of an IPv6 address with a port.
fn without_list_brackets(word: &str) -> &str {
    let inner = word.trim_start_matches('[');
    // In `[tls://[::1]:1`, the bracket before the port is not that of the word's start.
    let is_ipv6 = inner.split_once("]:").is_some_and(|(host, _)| !host.contains('['));
    let start = (word.len() - inner.len()).saturating_sub(is_ipv6.into());
    let mut word = &word[start..];
    let unmatched = word.matches(']').count().saturating_sub(word.matches('[').count());
    for _ in 0..unmatched {
        word = word.strip_suffix(']').unwrap_or(word);
    }
    word
}

fn parse_word(word: &str, template: &Template) -> Result<Candidate, Error> {
    if word.contains("://") {
        return Ok(Candidate::new(word.parse()?));
    }
    let candidate = match BareIpv6::parse(word, template.port) {
        Some(BareIpv6::WithPort(socket)) => template.at(&socket.to_string()).ok(),
        // Programs list addresses that happen to end like a port. A failed join at one asks for brackets.
        Some(BareIpv6::Address(_) | BareIpv6::Ambiguous(_)) => template.candidate(word, None).ok(),
        None if word.contains(':') => template.at(word).ok(),
        // Any word of a message would pass for a name without a dot.
        None if word.trim_end_matches('.').contains('.') => template.candidate(word, None).ok(),
        None => None,
    };
    candidate.ok_or_else(|| {
        let word = excerpt(word);
        Error::failed(format!("'{word}' is no address; write scheme://host:port, or host:port"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(bytes: &[u8]) -> Result<Vec<String>, Error> {
        Ok(parse_list(bytes, &Template::default())?.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn lists_are_read_as_editors_and_programs_write_them() {
        let line = format!("tls://a:1 {}", NodeId([1; 32]));
        let text = format!("\u{feff}# seeds\r\n{line}\r\n\r\n b:2 # two\n10.0.0.3\t::4 e.example");
        let expected = [
            &*line,
            "tcp://b:2",
            "tcp://10.0.0.3:7946",
            "tcp://[::4]:7946",
            "tcp://e.example:7946",
        ];
        assert_eq!(parse(text.as_bytes()).unwrap(), expected);
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let utf16: Vec<_> = text.encode_utf16().flat_map(unit).collect();
            assert_eq!(parse(&utf16).unwrap(), expected);
        }
    }

    #[test]
    fn the_port_behind_an_ipv6_address_is_understood_without_brackets() {
        let expected =
            ["tcp://[fd00::1]:7946", "tcp://[fd00::2]:17946", "tcp://[fd00::3:3456]:7946"];
        assert_eq!(parse(b"fd00::1:7946 fd00::2:17946 fd00::3:3456").unwrap(), expected);
    }

    #[test]
    fn lists_are_read_as_people_save_them() {
        let expected = ["tcp://a:1", "tcp://[::2]:2"];
        for text in [
            "# seeds\ra:1\r[::2]:2\r",
            "a:1, [::2]:2;",
            "tcp://a:1,tcp://[::2]:2",
            r#"["a:1","[::2]:2"]"#,
            "[\n  \"a:1\",\n  '[::2]:2'\n]",
            "---\n- a:1\n- \u{201c}[::2]:2\u{201d}",
            "a:1#first c:3\n\u{feff}[::2]:2\u{200b}\r\n\u{1a}",
        ] {
            assert_eq!(parse(text.as_bytes()).unwrap(), expected, "{text}");
            for unit in [u16::to_le_bytes, u16::to_be_bytes] {
                let utf16: Vec<_> =
                    format!("\u{feff}{text}").encode_utf16().flat_map(unit).collect();
                assert_eq!(parse(&utf16).unwrap(), expected, "{text}");
            }
        }
        let path = parse_list(b"unix:///a,b", &Template::default()).unwrap();
        assert_eq!(path[0].addr.rest(), "/a,b");
    }

    #[test]
    fn the_brackets_of_a_list_are_told_from_those_of_ipv6() {
        for (text, expected) in [
            ("[10.0.0.1, 10.0.0.2]", "tcp://10.0.0.1:7946 tcp://10.0.0.2:7946"),
            ("[10.0.0.1]", "tcp://10.0.0.1:7946"),
            ("[a:1]", "tcp://a:1"),
            ("--- [a:1,b:2,\n  c:3] # seeds\n...\n", "tcp://a:1 tcp://b:2 tcp://c:3"),
            ("[fd00::1, fd00::2]", "tcp://[fd00::1]:7946 tcp://[fd00::2]:7946"),
            ("[fd00::1]", "tcp://[fd00::1]:7946"),
            ("[[::1]:1]", "tcp://[::1]:1"),
            ("[[::1]:1, [::2]]", "tcp://[::1]:1 tcp://[::2]:7946"),
            ("[tls://[::1]:1, tls://[::2]:2]", "tls://[::1]:1 tls://[::2]:2"),
            ("[mem://a, mem://b, mem://c]", "mem://a mem://b mem://c"),
            ("[]", ""),
        ] {
            assert_eq!(parse(text.as_bytes()).expect(text).join(" "), expected, "{text}");
        }
    }

    #[test]
    fn an_invalid_line_is_named_and_the_others_are_kept() {
        let error = parse(b"a:1\n\x1b[2Jsee help.example\nb:0\n\xff\nc:3").unwrap_err();
        assert!(
            error.to_string().starts_with("line 2: '\\u{1b}[2Jsee' is no address; "),
            "{error}"
        );
        assert_eq!(error.found().len(), 2);
    }

    #[test]
    fn a_long_list_ends_with_a_whole_address() {
        let text = format!("a:1{}b:7946", " ".repeat(MAX_LIST_BYTES - 6));
        assert_eq!(parse(text.as_bytes()).unwrap_err().found().len(), 1);
        let error = parse("a:1\n".repeat(MAX_CANDIDATES + 1).as_bytes()).unwrap_err();
        assert_eq!(error.found().len(), MAX_CANDIDATES);
    }
}

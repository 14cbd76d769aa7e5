//! The answers of sources: lists in files, replies of name servers, and pages of Kubernetes.

use rumormill_discovery::{Candidate, Error, Template, parse_list};
use rumormill_discovery_sources::{kubernetes::Page, srv::Reply};

use crate::addresses::check_text;

/// Parses the input as each kind of answer.
///
/// # Panics
/// If a candidate cannot be written and read again, or if an error could control a terminal.
pub fn discovery(input: &[u8]) {
    let template = Template::default();
    check(parse_list(input, &template));
    if let Ok(reply) = Reply::parse(input) {
        check(reply.candidates(&template));
    }
    for port in [None, Some("gossip")] {
        check(Page::parse(input).and_then(|page| page.candidates(&template, port, true).collect()));
    }
}

fn check(answer: Result<Vec<Candidate>, Error>) {
    if let Err(error) = &answer {
        check_text(&error.to_string());
    }
    for candidate in answer.as_deref().unwrap_or_else(Error::found) {
        let again = parse_list(candidate.to_string().as_bytes(), &Template::default());
        assert_eq!(again.as_deref(), Ok(std::slice::from_ref(candidate)));
    }
}

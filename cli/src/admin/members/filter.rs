//! Filters of `rumormill members`.

use rumormill_host::json::Member;
use rumormill_state::Selector;

/// Which members are listed. Each filter that is given has to match.
#[derive(Debug, Default, clap::Args)]
pub(super) struct Filter {
    /// Only members with one of these statuses: alive, suspected, failed or left. You can also select live members by
    /// their readiness: ready, starting, draining or degraded
    #[arg(long, value_name = "STATUS", value_delimiter = ',', hide_possible_values = true,
        value_parser = ["alive", "suspected", "failed", "left", "ready", "starting", "draining", "degraded"])]
    status: Vec<String>,
    /// Only members whose name matches; * stands for any text, and ? for any character
    #[arg(long, value_name = "PATTERN")]
    name: Vec<String>,
    /// Only members that are reached by one of these transports, or advertise such an address
    #[arg(long, value_name = "SCHEME", value_delimiter = ',')]
    transport: Vec<String>,
    /// Only members whose tags match, as in role=search,zone!=b; NAME requires that a tag is set, and !NAME that it is
    /// not
    #[arg(long, value_name = "SELECTOR")]
    tag: Vec<Selector>,
}

impl Filter {
    pub(super) fn matches(&self, member: &Member) -> bool {
        self.has_status(member)
            && self.has_name(member)
            && self.has_transport(member)
            && self.has_tags(member)
    }

    /// Whether a live member may be missing from the list, since its tags and its readiness have not arrived.
    pub(super) fn may_miss(&self, member: &Member) -> bool {
        let needs_state =
            !self.tag.is_empty() || self.status.iter().any(|status| status == "ready");
        needs_state
            && member.readiness.is_none()
            && matches!(&*member.status, "alive" | "suspected")
    }

    /// Returns why no member is listed.
    pub(super) fn describe_mismatch(&self, members: &[Member]) -> String {
        let is_unmatched = |matches: &dyn Fn(&Member) -> bool| !members.iter().any(matches);
        let problems = [
            is_unmatched(&|it| self.has_status(it))
                .then(|| format!("is {}", self.status.join(" or "))),
            is_unmatched(&|it| self.has_name(it))
                .then(|| format!("is called {}", quoted(&self.name))),
            is_unmatched(&|it| self.has_transport(it))
                .then(|| format!("is reached by {} or advertises it", quoted(&self.transport))),
            is_unmatched(&|it| self.has_tags(it)).then(|| {
                let selectors: Vec<_> = self.tag.iter().map(Selector::to_string).collect();
                format!("has tags that match {:?}", selectors.join(","))
            }),
        ];
        let problems: Vec<_> = problems.into_iter().flatten().collect();
        if problems.is_empty() {
            "no member matches all filters; each of them matches some".into()
        } else {
            format!("no member {}", problems.join(", and none "))
        }
    }

    fn has_status(&self, member: &Member) -> bool {
        let is_match =
            |status: &String| *status == member.status || member.readiness.as_ref() == Some(status);
        self.status.is_empty() || self.status.iter().any(is_match)
    }

    fn has_name(&self, member: &Member) -> bool {
        let name: Vec<_> = member.name.chars().collect();
        let is_match =
            |pattern: &String| matches_pattern(&pattern.chars().collect::<Vec<_>>(), &name);
        self.name.is_empty() || self.name.iter().any(is_match)
    }

    fn has_tags(&self, member: &Member) -> bool {
        let tag = |name: &str| member.tags.get(name).map(String::as_str);
        self.tag.iter().all(|selector| selector.matches_tags(tag))
    }

    fn has_transport(&self, member: &Member) -> bool {
        let schemes = member.addresses.iter().filter_map(|addr| Some(addr.split_once("://")?.0));
        let mut schemes = schemes.chain(member.transport.as_deref());
        self.transport.is_empty()
            || schemes.any(|scheme| self.transport.iter().any(|wanted| wanted == scheme))
    }
}

fn quoted(texts: &[String]) -> String {
    texts.iter().map(|text| format!("{text:?}")).collect::<Vec<_>>().join(" or ")
}

/// Whether a text matches a pattern with `*` and `?`.
fn matches_pattern(pattern: &[char], text: &[char]) -> bool {
    let mut at = 0;
    let mut seen = 0;
    // The last star, and the text up to which it reaches.
    let mut star = None;
    while seen < text.len() {
        match pattern.get(at) {
            Some('*') => {
                star = Some((at, seen));
                at += 1;
            }
            Some(letter) if *letter == '?' || *letter == text[seen] => {
                at += 1;
                seen += 1;
            }
            _ => {
                let Some((star_at, reached)) = star else { return false };
                star = Some((star_at, reached + 1));
                at = star_at + 1;
                seen = reached + 1;
            }
        }
    }
    pattern[at..].iter().all(|letter| *letter == '*')
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn is_match(pattern: &str, text: &str) -> bool {
        let [pattern, text] = [pattern, text].map(|it| it.chars().collect::<Vec<_>>());
        matches_pattern(&pattern, &text)
    }

    #[test]
    fn a_star_matches_any_text_and_a_question_mark_a_character() {
        for (pattern, text) in
            [("db-*", "db-1"), ("*", ""), ("*-1", "db-1-1"), ("d?-1", "dé-1"), ("a*b*c", "aXbYbc")]
        {
            assert!(is_match(pattern, text), "{pattern} {text}");
        }
        for (pattern, text) in
            [("db-*", "web-1"), ("", "a"), ("db-1", "db-10"), ("?", ""), ("a*b", "abc")]
        {
            assert!(!is_match(pattern, text), "{pattern} {text}");
        }
        let long = "a".repeat(64);
        assert!(!is_match(&"a*".repeat(32).replace("a*a*", "*a*a"), &(long + "b")));
    }

    #[test]
    fn filters_name_what_matches_no_member() {
        let members = [
            json!({ "standing": "alive", "name": "db-1", "addresses": ["tcp://10.0.0.1:1"] }),
            json!({ "standing": "left", "name": "web", "addresses": [], "transport": "udp" }),
        ]
        .map(|member| serde_json::from_value::<Member>(member).unwrap());
        let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
        let filter = |status: &[&str], name: &[&str], transport: &[&str]| Filter {
            status: texts(status),
            name: texts(name),
            transport: texts(transport),
            tag: Vec::new(),
        };
        let count =
            |filter: &Filter| members.iter().filter(|member| filter.matches(member)).count();
        assert_eq!(count(&Filter::default()), 2);
        assert_eq!(count(&filter(&["alive", "failed"], &["db-*"], &["tcp"])), 1);
        assert_eq!(count(&filter(&[], &["x", "w??"], &["udp"])), 1);
        for (filter, expected) in [
            (filter(&["failed"], &["db-*"], &[]), "no member is failed"),
            (
                filter(&["alive"], &["\u{1b}x"], &["quic"]),
                r#"no member is called "\u{1b}x", and none is reached by "quic" or advertises it"#,
            ),
            (filter(&["left"], &["db-*"], &[]), "no member matches all filters"),
        ] {
            assert_eq!(count(&filter), 0);
            let text = filter.describe_mismatch(&members);
            assert!(text.starts_with(expected), "{text}");
        }
    }
}

//! The origins of web pages that may use the admin API.

use std::collections::BTreeMap;

use rumormill_transport_api::Options;

use super::rule::ValueParser;

/// The entry of the options of transports that is no transport, but this list: programs may list all
/// fields of a configuration's struct, so it cannot get another one. No scheme has an underscore.
pub(super) const PAGE_ORIGINS: &str = "admin_origins";

/// Returns the list that a configuration keeps beside the options of transports.
pub(super) fn of(transports: &BTreeMap<Box<str>, Options>) -> Vec<Box<str>> {
    let listed = transports.get(PAGE_ORIGINS).and_then(|options| options.get(LIST));
    listed.unwrap_or_default().split_whitespace().map(Into::into).collect()
}

/// Puts the list there.
pub(super) fn keep_in(transports: &mut BTreeMap<Box<str>, Options>, origins: &[Box<str>]) {
    transports.remove(PAGE_ORIGINS);
    if !origins.is_empty() {
        let options = [(LIST, &*origins.join(" "))].into_iter().collect();
        transports.insert(PAGE_ORIGINS.into(), options);
    }
}

/// The origin of a web page, as browsers send it: in lower case, without a path.
pub(super) const fn page_origin() -> ValueParser<Box<str>> {
    ValueParser {
        one: "the origin of a web page",
        many: "origins of web pages",
        example: "https://ops.example.com",
        parse: |text| {
            let host = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
            let is_part = |c: char| {
                c.is_ascii_lowercase()
                    || c.is_ascii_digit()
                    || matches!(c, '.' | ':' | '-' | '[' | ']')
            };
            let is_origin = host.is_some_and(|host| !host.is_empty() && host.chars().all(is_part));
            let problem = "is no origin; write scheme, host and port as browsers send them, in lower \
                           case and without a path";
            is_origin.then(|| text.into()).ok_or_else(|| problem.into())
        },
        show: |origin| origin.to_string(),
    }
}

const LIST: &str = "list";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_has_no_path_and_no_capitals() {
        let parse = |text| (page_origin().parse)(text).is_ok();
        assert!(
            ["https://ops.example.com", "http://[::1]:8080", "http://a"].map(parse) == [true; 3]
        );
        for wrong in ["", "*", "null", "https://", "https://a/", "https://A", "ftp://a", "a.com"] {
            assert!(!parse(wrong), "{wrong}");
        }
    }

    #[test]
    fn the_list_is_kept_beside_the_options_of_transports() {
        let mut transports = BTreeMap::new();
        let origins = ["https://a", "https://b"].map(Box::from);
        keep_in(&mut transports, &origins);
        assert_eq!(of(&transports), origins);
        keep_in(&mut transports, &[]);
        assert!(transports.is_empty() && of(&transports).is_empty());
    }
}

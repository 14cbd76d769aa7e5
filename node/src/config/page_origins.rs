//! The origins of web pages that may use the admin API.

use super::rule::ValueParser;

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
}

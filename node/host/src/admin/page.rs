//! The live page: its files, which are part of the program.

use hyper::{
    Response, StatusCode,
    header::{CONTENT_SECURITY_POLICY, HeaderName, HeaderValue, REFERRER_POLICY},
};

use super::response::{Body, bytes_response};

/// A file of the page: its path, its type and its text.
type File = (&'static str, &'static str, &'static str);

/// Returns the response with a file of the page. None of them has data of the cluster, so they need no
/// token.
pub(crate) fn file(path: &str) -> Option<Response<Body>> {
    let (_, content_type, text) = FILES.iter().find(|(known, ..)| *known == path)?;
    let mut response = bytes_response(StatusCode::OK, content_type, *text);
    protect(&mut response);
    Some(response)
}

/// Forbids a page all that it does not need: scripts, styles and data of other origins or within its
/// text, and being shown inside of other pages.
pub(super) fn protect(response: &mut Response<Body>) {
    let headers = response.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("same-origin"));
    for name in ["cross-origin-opener-policy", "cross-origin-resource-policy"] {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static("same-origin"));
    }
}

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
                      img-src 'self' data:; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'";
const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const TEXT: &str = "text/plain; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

macro_rules! files {
    ($(($path:literal, $content_type:ident, $name:literal),)*) => {
        &[$(($path, $content_type, include_str!(concat!("../../page/app/", $name)))),*]
    };
}

const FILES: &[File] = files![
    ("/", HTML, "index.html"),
    ("/page/style.css", CSS, "style.css"),
    ("/page/alerts.yml", TEXT, "alerts.yml"),
    ("/page/alerts.js", SCRIPT, "alerts.js"),
    ("/page/api.js", SCRIPT, "api.js"),
    ("/page/attention.js", SCRIPT, "attention.js"),
    ("/page/changes.js", SCRIPT, "changes.js"),
    ("/page/dialogs.js", SCRIPT, "dialogs.js"),
    ("/page/elements.js", SCRIPT, "elements.js"),
    ("/page/events.js", SCRIPT, "events.js"),
    ("/page/focus.js", SCRIPT, "focus.js"),
    ("/page/format.js", SCRIPT, "format.js"),
    ("/page/leave.js", SCRIPT, "leave.js"),
    ("/page/main.js", SCRIPT, "main.js"),
    ("/page/model.js", SCRIPT, "model.js"),
    ("/page/picture.js", SCRIPT, "picture.js"),
    ("/page/promql.js", SCRIPT, "promql.js"),
    ("/page/rates.js", SCRIPT, "rates.js"),
    ("/page/routes.js", SCRIPT, "routes.js"),
    ("/page/rows.js", SCRIPT, "rows.js"),
    ("/page/screen.js", SCRIPT, "screen.js"),
    ("/page/state.js", SCRIPT, "state.js"),
    ("/page/tables.js", SCRIPT, "tables.js"),
    ("/page/views.js", SCRIPT, "views.js"),
];

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use super::*;

    #[test]
    fn all_files_of_the_page_are_served_and_small() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("page/app");
        let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap());
        let count = entries.filter(|entry| entry.path().is_file()).count();
        assert_eq!(count, FILES.len(), "each file of the folder has a row in FILES");
        let bytes: usize = FILES.iter().map(|(.., text)| text.len()).sum();
        assert!(bytes < 170_000, "{bytes}");
    }

    #[test]
    fn the_page_loads_nothing_from_elsewhere() {
        for (path, _, text) in FILES {
            let links = text.matches("https://").count() + text.matches("http://").count();
            let names = text.matches("http://www.w3.org/").count();
            assert_eq!(links, names, "{path} names another host");
            assert!(!text.contains("innerHTML"), "{path} makes markup of text");
        }
    }
}

//! Code that all listeners for browsers share: checking the origin of a page, matching the URL
//! path, and providing a certificate that browsers accept.
#![cfg_attr(docsrs, feature(doc_cfg))]

pub mod http;
mod origins;
mod url_path;

#[cfg(feature = "tls")]
mod web_certificate;

pub use origins::{Origins, RefusedPages};
pub use url_path::UrlPath;
#[cfg(feature = "tls")]
pub use web_certificate::{WebCertificate, WebFiles};

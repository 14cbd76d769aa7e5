//! What listeners for web pages share, whatever the transport: which pages may connect, the path in
//! the URL, and the certificate that browsers accept.
#![cfg_attr(docsrs, feature(doc_cfg))]

#[doc(hidden)]
pub mod http;
mod origins;
mod url_path;

#[cfg(feature = "tls")]
mod web_certificate;

pub use origins::{Origins, RefusedPages};
pub use url_path::UrlPath;
#[cfg(feature = "tls")]
pub use web_certificate::{WebCertificate, WebFiles};

//! The sources against files, programs and servers of the tests. `.ci/discovery` has the real servers, and
//! multicast.
#![cfg(test)]

#[cfg(all(feature = "exec", unix))]
mod exec;
#[cfg(feature = "file")]
mod file;
#[cfg(feature = "kubernetes")]
mod kubernetes;
#[cfg(feature = "srv")]
mod srv;

use rumormill_discovery::{Context, Error};
use rumormill_discovery_sources as _;

/// Returns the candidates of a source, as text.
async fn ask(source: &str) -> Result<Vec<String>, Error> {
    let found = Context::new(source)?.build()?.candidates().await?;
    Ok(found.iter().map(ToString::to_string).collect())
}

/// Asserts that the source fails with an error that has this text.
async fn assert_fails(source: &str, text: &str) {
    let error = ask(source).await.unwrap_err().to_string();
    assert!(error.contains(text), "{source}: {error}");
}

#[tokio::test]
async fn an_unknown_source_is_named() {
    assert_fails("consul://orders", "no source 'consul'; this build has ").await;
    assert!(ask("mdns://orders").await.is_err());
}

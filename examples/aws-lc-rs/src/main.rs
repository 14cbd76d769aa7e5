//! A program that uses rustls with its default provider, aws-lc-rs, and has rumormill use the same one.
//!
//! `cargo run --manifest-path examples/aws-lc-rs/Cargo.toml`

use rumormill::{Node, Protocol, Secret};
use rustls::{ClientConfig, RootCertStore};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // This panics if both providers of rustls are on, as they are with rumormill's feature `ring`.
    #[expect(deprecated, reason = "many programs and libraries still call it")]
    let _own = ClientConfig::builder()
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();

    for scheme in ["tls", "quic", "wss", "wt", "dtls"] {
        let secret = Secret::generate();
        let builder = || Node::builder("providers", secret.clone());
        let echo = Protocol::bytes("echo/1", (), async |(), _caller, request| Ok(request));
        let alice = builder().listen(format!("{scheme}://127.0.0.1:0")).serve(echo).start().await?;
        let bob = builder().join_all(alice.addresses()).start().await?;
        bob.synced().await;
        println!("{:?}", bob.call_bytes(alice.id(), "echo/1", scheme).await?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_program_builds_its_own_config_and_its_nodes_connect() {
        super::main().unwrap();
    }

    #[test]
    fn the_hybrid_is_the_first_key_exchange() {
        let first = rumormill::identity::tls::provider().kx_groups[0].name();
        assert_eq!(first, rustls::NamedGroup::X25519MLKEM768);
    }
}

//! Errors of dialling and listening.

use rumormill_transport_api::{Error, Transport};
use rumormill_transport_pipe::Pipe;

#[tokio::test]
async fn invalid_names_are_refused_with_a_hint() {
    for (addr, hint) in [
        ("pipe://", "has no name; add one"),
        ("pipe:///run/app.sock", "has a slash or backslash"),
        ("pipe://server/app", "has a slash or backslash"),
        (r"pipe://\\server\pipe\app", "is no pipe of this machine"),
    ] {
        let addr = addr.parse().unwrap();
        let listening = Pipe::default().listen(&addr).await.unwrap_err();
        let dialling = Pipe::default().dial(&addr.clone().into()).await.unwrap_err();
        for error in [listening, dialling] {
            let text = error.to_string();
            assert!(matches!(error, Error::Address { .. }) && text.contains(hint), "{text}");
        }
    }
}

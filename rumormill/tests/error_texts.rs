//! What Rust prints for an error that `main` returns.
#![cfg(feature = "default")]

use std::{error::Error, io, net::TcpListener};

use rumormill::{Addr, Admission, CallError, Codec, Node, Secret, endpoint, transport};

#[tokio::test]
async fn each_error_prints_its_sentence() {
    let node = Node::builder("c", Admission::Open).start().await.unwrap();
    let errors: [Box<dyn Error>; 7] = [
        "127.0.0.1:1".parse::<Addr>().unwrap_err().into(),
        "short".parse::<Secret>().unwrap_err().into(),
        Node::builder("c", Admission::Open).set("lisen", "a").start().await.unwrap_err().into(),
        node.topic("two words").unwrap_err().into(),
        node.call_bytes(node.id(), "unknown/1", "").await.unwrap_err().into(),
        node.query_bytes([node.id()], "unknown/1", "").first(1).await.unwrap_err().into(),
        Codec::Json.decode::<u8>(b"x").unwrap_err().into(),
    ];
    for error in errors {
        assert_eq!(format!("{error:?}"), error.to_string());
    }
}

#[tokio::test]
async fn the_causes_follow_with_their_remedy() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = format!("tcp://{}", taken.local_addr().unwrap());
    let error = Node::builder("c", Admission::Open).listen(&addr).start().await.unwrap_err();
    let text = format!("{error:?}");
    let expected = format!("cannot listen at {addr}: {addr} is in use; choose another address");
    assert!(text.starts_with(&expected), "{text}");

    let error = transport::Error::io("reading", io::Error::other("no disk"));
    assert_eq!(format!("{error:?}"), "reading failed: no disk");
}

#[test]
fn the_error_of_a_handler_needs_only_debug() {
    #[derive(Debug)]
    struct Declined;

    assert_eq!(format!("{:?}", CallError::Failed(Declined)), "the handler failed: Declined");
}

#[test]
fn no_password_is_printed() {
    let addr: Addr = "ws://a:1?proxy=http://bob:hunter2@proxy".parse().unwrap();
    let errors: [Box<dyn Error>; 2] = [
        transport::Error::InUse { addr: addr.clone() }.into(),
        endpoint::Error::Confidential { addr }.into(),
    ];
    for error in errors {
        let text = format!("{error} {error:?}");
        assert!(!text.contains("hunter2"), "{text}");
    }
}

#[tokio::test]
async fn a_client_that_cannot_connect_prints_no_password() {
    // The unknown option fails the dial before anything is sent.
    let addr = "tcp://127.0.0.1:1?unknown=1&proxy=http://bob:hunter2@127.0.0.1:1";
    let text = format!("{:?}", rumormill::broker::connect(addr).await.unwrap_err());
    assert!(text.contains("(hidden)@") && !text.contains("hunter2"), "{text}");
}

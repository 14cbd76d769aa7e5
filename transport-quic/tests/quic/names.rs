//! Tests of host names and address families.

use rumormill_transport_api::{Error, Listener, Target, Transport};

use crate::{
    quic::harness::{addr, dial, echo, echo_server, error, try_dial},
    support::quic,
};

#[tokio::test]
async fn a_name_is_tried_at_all_of_its_addresses() {
    let server = echo_server(&quic(), "").await;
    let port = server.addr().rest().rsplit(':').next().unwrap();
    // If the name also resolves to ::1, no listener is there.
    let mut conn = dial(&quic(), &addr(format!("quic://localhost:{port}"))).await;
    echo(&mut conn, "found").await;
}

#[tokio::test]
async fn an_unknown_name_is_unreachable() {
    let unknown = error(try_dial(&quic(), &addr("quic://nobody.invalid:1")).await);
    assert!(matches!(unknown, Error::Unreachable { .. }) && unknown.is_retryable(), "{unknown:?}");
}

#[tokio::test]
async fn a_listener_on_all_interfaces_is_dialled_at_the_loopback() {
    let mut listener = quic().listen(&addr("quic://0.0.0.0:0")).await.unwrap();
    let (dialled, accepted) = crate::quic::harness::connect(&quic(), &mut listener).await;
    assert_eq!(dialled.info.remote, *listener.addr());
    // The listener reports the address that the dialer has used.
    let port = listener.addr().rest().rsplit(':').next().unwrap();
    assert_eq!(accepted.info.local, addr(format!("quic://127.0.0.1:{port}")));
    assert_eq!(dialled.info.local, accepted.info.remote);
}

#[tokio::test]
async fn the_families_do_not_take_each_others_ports() {
    let Ok(mut v6) = quic().listen(&addr("quic://[::1]:0")).await else {
        return rumormill_testkit::skip("there is no IPv6");
    };
    let dialer = quic();
    crate::quic::harness::connect(&dialer, &mut v6).await;
    let v4 = crate::quic::harness::listen(&dialer, "").await;
    let target = Target { from: Some(v4.addr().clone()), ..Target::new(v6.addr().clone()) };
    let other_family = error(dialer.dial(&target).await);
    assert!(matches!(other_family, Error::Unsupported { .. }), "{other_family:?}");
}

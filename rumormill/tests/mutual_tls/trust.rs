//! Open connections follow the certificates.

use std::time::Duration;

use futures_util::future::join_all;
use rumormill::{Node, identity::Timestamp, node::NotReady};
use rumormill_testkit::{Authority, Warnings, soon, until};

use super::{Files, join_and_call, listening, schemes, tick};

const NAME: &str = "a.nodes.example";
/// It has to outlast the start of a few nodes on a busy machine.
const LIFETIME: Duration = Duration::from_secs(15);

fn is_connected(node: &Node) -> bool {
    node.endpoint().peers().iter().any(|peer| peer.is_connected)
}

fn refusals(node: &Node) -> u64 {
    let page = node.prometheus();
    let sample =
        page.lines().find_map(|it| it.strip_prefix("rumormill_certificates_refused_total "));
    sample.unwrap().parse().unwrap()
}

#[tokio::test]
async fn a_peer_is_cut_off_when_its_certificate_expires() {
    let warnings = Warnings::capture();
    let cases = schemes().into_iter().flat_map(|scheme| [(scheme, true), (scheme, false)]);
    let cases = join_all(cases.map(async |(scheme, is_dialer)| {
        let authority = Authority::generate();
        let [lasting, expiring] = [(); 2].map(|()| Files::new(&authority, NAME));
        authority.issue_lasting(NAME, LIFETIME).write(expiring.0.path());
        let [of_dialer, of_listener] =
            if is_dialer { [&expiring, &lasting] } else { [&lasting, &expiring] };
        let listener = listening(of_listener.required(), scheme).await;
        let dialer = join_and_call(of_dialer.required(), &listener).await.unwrap();
        let [expired, other] = if is_dialer { [&dialer, &listener] } else { [&listener, &dialer] };
        assert_ne!(expired.operator().why_not_ready(), Some(NotReady::CertificateExpired));

        until(|| !is_connected(expired) && !is_connected(other)).await;
        assert_eq!(expired.operator().why_not_ready(), Some(NotReady::CertificateExpired));
        assert!(refusals(other) > 0, "{scheme}");
        soon(expired.call_bytes(other.id(), "echo/1", "hi")).await.unwrap_err();
    }));
    let count = cases.await.len();
    assert_eq!(warnings.find(&["closed a connection", "has expired at"]).len(), count);
}

#[tokio::test]
async fn a_removed_authority_admits_no_node_through_a_leftover_member() {
    join_all(schemes().into_iter().map(async |scheme| {
        let [old, new] = [(); 2].map(|()| Authority::generate());
        let [own, leftover, late] = [&new, &old, &old].map(|it| Files::new(it, NAME));
        [&own, &leftover, &late].iter().for_each(|files| files.trust(&[&old, &new]));
        let node = listening(own.required(), scheme).await;
        let member = leftover.required().listen(format!("{scheme}://127.0.0.1:0"));
        let member = join_and_call(member, &node).await.unwrap();

        own.trust(&[&new]);
        until(|| !is_connected(&node)).await;
        let newcomer = join_and_call(late.required(), &member).await.unwrap();
        soon(newcomer.call_bytes(node.id(), "echo/1", "hi")).await.unwrap_err();
        assert!(!is_connected(&node), "{scheme}");
    }))
    .await;
}

#[tokio::test]
async fn no_call_fails_and_no_conn_is_cut_in_a_rotation_with_short_certificates() {
    let warnings = Warnings::capture();
    let cases = schemes().into_iter().flat_map(|scheme| [(scheme, true), (scheme, false)]);
    join_all(cases.map(async |(scheme, removes_authority)| {
        let [old, new] = [(); 2].map(|()| Authority::generate());
        let files = [(); 2].map(|()| Files::new(&old, NAME));
        files.iter().for_each(|it| old.issue_lasting(NAME, LIFETIME).write(it.0.path()));
        files.iter().for_each(|it| it.trust(&[&old, &new]));
        let listener = listening(files[1].required(), scheme).await;
        let dialer = join_and_call(files[0].required(), &listener).await.unwrap();
        let call_until = async |is_done: &dyn Fn() -> bool| {
            while !is_done() {
                dialer.call_bytes(listener.id(), "echo/1", "hi").await.unwrap();
                listener.call_bytes(dialer.id(), "echo/1", "hi").await.unwrap();
                tick().await;
            }
        };
        let old_end = listener.operator().certificate_expires().unwrap();

        // The listener is last, so that the conns have its old certificate.
        for (files, node) in files.iter().zip([&dialer, &listener]) {
            new.issue_lasting(NAME, Duration::from_hours(1)).write(files.0.path());
            let dialled = node.endpoint().snapshot().links.dialled;
            let is_renewed = || node.operator().certificate_expires().unwrap() > old_end;
            let has_dialled = || node.endpoint().snapshot().links.dialled > dialled;
            soon(call_until(&|| is_renewed() && (node.id() == listener.id() || has_dialled())))
                .await;
        }
        if removes_authority {
            files.iter().for_each(|it| it.trust(&[&new]));
        }
        soon(call_until(&|| Timestamp::now().0 > old_end.0 + 4)).await;
        assert_eq!([refusals(&dialer), refusals(&listener)], [0, 0], "{scheme}");
    }))
    .await;
    assert_eq!(warnings.find(&["closed a connection"]), [""; 0]);
}

#[tokio::test]
async fn a_listener_counts_the_certificates_that_it_refuses() {
    let [authority, other] = [(); 2].map(|()| Authority::generate());
    let own = Files::new(&authority, NAME);
    let stranger = Files::new(&other, NAME);
    stranger.trust(&[&authority, &other]);
    for scheme in schemes() {
        let node = listening(own.required(), scheme).await;
        join_and_call(own.required(), &node).await.unwrap();
        assert_eq!(refusals(&node), 0);
        join_and_call(stranger.required(), &node).await.unwrap_err();
        until(|| refusals(&node) > 0).await;
    }
}

//! Invitations that are used twice, too late, at another node, or for anything but a ticket.

use std::{fs, sync::Arc};

use rumormill::{
    Node, Protocol, SetupError,
    endpoint::{Admission, Class, Config, Endpoint},
    identity::SecretKey,
    protocol::{ErrorKind, Protocols},
    tickets::IssueRefusal,
};

use super::{HOUR, Machines, converged, pause};

pub(super) fn refusal(result: Result<(), SetupError>) -> IssueRefusal {
    match result {
        Err(SetupError::Refused(refusal)) => refusal,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn an_invitation_works_once_even_across_restarts() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let invitation = a.operator().invite(HOUR).unwrap();
    machines.redeem("b", &invitation).await.unwrap();
    let ticket = machines.dir("b").path().join("node.ticket");
    let first = fs::read(&ticket).unwrap();
    a.crash().await;
    let a = machines.restart("a").await;
    assert_eq!(refusal(machines.redeem("c", &invitation).await), IssueRefusal::Used);
    assert!(!machines.dir("c").config_file().exists());

    // As if it had been killed before it could save the reply.
    fs::remove_file(&ticket).unwrap();
    fs::remove_file(machines.dir("b").config_file()).unwrap();
    fs::write(ticket.with_extension("ticket.tmp"), "half").unwrap();
    machines.redeem("b", &invitation).await.unwrap();
    assert_eq!(fs::read(&ticket).unwrap(), first);
    converged(&[&a, &machines.restart("b").await]).await;
}

#[tokio::test(start_paused = true)]
async fn an_expired_invitation_is_refused_by_the_clock_of_the_issuer() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let invitation = a.operator().invite(HOUR).unwrap();
    machines.pass_days(1).await;
    let error = machines.redeem("b", &invitation).await.unwrap_err().to_string();
    assert!(error.contains("the invitation has expired there"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn an_issuer_that_cannot_note_an_invitation_does_not_use_it_up() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let (invitation, ledger) =
        (a.operator().invite(HOUR).unwrap(), machines.dir("a").path().join("issuer.key.issued"));
    fs::create_dir(&ledger).unwrap();
    assert_eq!(refusal(machines.redeem("b", &invitation).await), IssueRefusal::NotSaved);
    fs::remove_dir(&ledger).unwrap();
    machines.redeem("b", &invitation).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_name_has_one_holder_until_that_is_removed() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let db = machines.invited("db", &a).await;
    let join = async |host, name: Option<&str>| {
        let mut setup = Machines::setup(host);
        (setup.name, setup.default_name) = (name.map(Into::into), "db".into());
        machines
            .dir(host)
            .join(&a.operator().invite(HOUR).unwrap(), &setup, machines.registry(host))
            .await
            .map(drop)
    };
    assert_eq!(refusal(join("other", Some("db")).await), IssueRefusal::NameTaken);
    join("other", None).await.unwrap();
    assert_eq!(&*machines.restart("other").await.name(), "db-2");

    a.operator().remove(db.id()).await.unwrap();
    db.crash().await;
    join("db", None).await.unwrap();
    let again = machines.restart("db").await;
    assert!(again.id() != db.id() && &*again.name() == "db");
    converged(&[&a, &again]).await;
}

/// Returns an endpoint with the key and the ticket of an invitation.
fn invited_endpoint(machines: &Machines, inviter: &Node) -> Arc<Endpoint> {
    let (key, issuer) =
        (SecretKey::generate(), SecretKey::load(machines.dir("a").path().join("issuer.key")));
    let ticket =
        inviter.endpoint().internals().sign_invitation(&issuer.unwrap(), key.node(), u64::MAX);
    let config = Config { ticket, ..Config::new("c", Admission::Open) };
    Endpoint::start(machines.registry("invited").into(), key, config).unwrap().0.into()
}

#[tokio::test(start_paused = true)]
async fn an_invitation_is_good_for_nothing_but_a_ticket() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    a.serve(Protocol::bytes("echo/1", (), |(), _, bytes| async { Ok(bytes) })).unwrap();
    let b = machines.invited("b", &a).await;
    converged(&[&a, &b]).await;
    let invited = invited_endpoint(&machines, &a);
    assert!(invited.connect(&b.addresses()[0]).await.unwrap_err().is_not_admitted());
    assert!(a.endpoint().admits(invited.node(), &invited.ticket()).is_err(), "it makes no member");
    invited.connect(&a.addresses()[0]).await.unwrap();

    let protocols = Protocols::start(&invited, None, None);
    for name in ["echo/1", "rumormill/revocations/1"] {
        let error = protocols.call_bytes(a.id(), name, [0; 32]).await.unwrap_err();
        assert_eq!(error.kind(), Some(ErrorKind::Denied), "{name}");
    }
    let renewal = [&[0][..], &invited.ticket()].concat();
    let error = protocols.call_bytes(a.id(), "rumormill/tickets/1", renewal).await.unwrap_err();
    assert_eq!(error.kind(), None, "the handler refuses it");

    let overflowed = a.endpoint().snapshot().class(Class::Bulk).overflowed;
    for class in [Class::Control, Class::Gossip, Class::Bulk] {
        invited.send(a.id(), class, "no gossip").unwrap();
    }
    pause(5).await;
    let metrics = a.operator().metrics();
    assert_eq!(
        (metrics.gossip.malformed, metrics.endpoint.class(Class::Bulk).overflowed),
        (0, overflowed)
    );
    assert!(
        metrics
            .endpoint
            .rejected
            .iter()
            .any(|(why, count)| *why == rumormill::endpoint::Rejected::Denied && *count > 0)
    );
    assert_eq!(a.gossip().members().len(), 1);
}

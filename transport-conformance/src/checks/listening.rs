//! Checks of dialling and listening: addresses, refusals, and dialers that block others.

use std::{any::Any, future::ready, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::{
    Addr, AddrUse, AnyConn, AnyListener, Batch, Error, Expect, Limits, Listener, NodeId,
    PeerIdentity, Reader, Result, Target, Transport, Writer, serve,
};
use tokio::time::timeout;

use crate::{
    Fixture,
    checks::{Applicable, redial::FAULTS},
    pair::{HELLO, Pair, exchange, soon},
    process,
};

pub(crate) async fn addresses_are_as_bound(fixture: Fixture) -> Applicable {
    let Pair { listener, dialer, accepted } = fixture.pair().await;
    let bound = listener.addr();
    assert_eq!(bound.scheme(), fixture.listen.scheme());
    let again: Addr = bound.to_string().parse().expect("the bound address parses");
    assert_eq!(&again, bound, "the bound address does not survive its text form");
    assert!(!bound.rest().ends_with(":0"), "port 0 was not resolved: {bound}");
    assert_eq!(&dialer.info.remote, bound, "the dialer's remote address is not the one it dialled");
    for addr in [&dialer.info.local, &accepted.info.local, &accepted.info.remote] {
        assert_eq!(addr.scheme(), bound.scheme(), "{addr} has another scheme");
    }
    let transport_caps = fixture.caps();
    for info in [&dialer.info, &accepted.info] {
        assert!(
            info.caps.max_message <= transport_caps.max_message,
            "a conn takes more than its transport"
        );
        assert!(info.caps.packet <= info.caps.max_message, "a packet is longer than a message");
        assert!(!info.early, "nothing came early");
    }
    Applicable::Yes
}

pub(crate) async fn taken_addresses_are_refused(fixture: Fixture) -> Applicable {
    let Pair { listener, mut dialer, mut accepted } = fixture.pair().await;
    let addr = listener.addr().clone();
    match soon("listening twice", fixture.transport.listen(&addr)).await {
        Err(Error::InUse { .. }) => (),
        Err(other) => panic!("listening at a taken address gave {other:?} instead of InUse"),
        Ok(_) => panic!("two listeners share {addr}"),
    }
    let sent = [Bytes::from("untouched")];
    exchange(dialer.info.caps.delivery, &mut dialer.writer, &mut accepted.reader, &sent).await;
    drop((listener, dialer, accepted));
    assert_eq!(listen_again(&fixture, &addr).await.addr(), &addr);
    Applicable::Yes
}

/// Listens at an address that was just released. The runtime may need another turn for that, and another
/// program may have the address for a moment.
pub(super) async fn listen_again(fixture: &Fixture, addr: &Addr) -> AnyListener {
    let again = async {
        loop {
            match fixture.transport.listen(addr).await {
                Ok(listener) => return listener,
                Err(Error::InUse { .. }) => tokio::task::yield_now().await,
                Err(error) => panic!("listening again at {addr}: {error:?}"),
            }
        }
    };
    soon("listening again", again).await
}

pub(crate) async fn dial_to_nobody(fixture: Fixture) -> Applicable {
    if !fixture.is_stream() {
        let target = Target::new(unused_addr(&fixture).await);
        match soon("dialling without a listener", fixture.dialling().dial(&target)).await {
            Ok(conn) => assert_no_reply(conn).await,
            Err(error) => {
                assert!(error.is_retryable(), "dialling without a listener gave {error:?}")
            }
        }
        return Applicable::Yes;
    }
    // Another program may have taken the address in the meantime, but hardly three times in a row.
    for _ in 0..3 {
        let target = Target::new(unused_addr(&fixture).await);
        match soon("dialling without a listener", fixture.dialling().dial(&target)).await {
            Err(Error::NoListener { .. } | Error::Unreachable { .. }) => return Applicable::Yes,
            Err(error) => {
                panic!(
                    "dialling without a listener gave {error:?} instead of NoListener or Unreachable"
                )
            }
            Ok(_) => (),
        }
    }
    panic!("dialling without a listener succeeded");
}

/// Returns an address whose listener has been dropped.
async fn unused_addr(fixture: &Fixture) -> Addr {
    fixture.listen().await.addr().clone()
}

/// Checks that a conn without a peer gets no reply, or an error from the network.
async fn assert_no_reply(mut conn: AnyConn) {
    for _ in 0..5 {
        let mut into = Vec::new();
        let sent = conn.writer.send(&mut Batch::from_iter([HELLO])).await;
        let received = timeout(Duration::from_millis(20), conn.reader.recv(&mut into)).await;
        match (sent, received) {
            (Ok(()), Err(_)) => (),
            (Err(error), _) | (Ok(()), Ok(Err(error))) => {
                assert!(error.is_retryable(), "there was no listener, and that gave {error:?}");
                return;
            }
            (Ok(()), Ok(Ok(()))) => panic!("there was no listener, and {into:?} arrived"),
        }
    }
}

pub(crate) async fn silent_dialers_hold_up_nobody(fixture: Fixture) -> Applicable {
    if process::raise_descriptors() < process::FOR_SILENT_DIALERS {
        return Applicable::No("this system does not allow enough descriptors");
    }
    let limits = Limits { max_conns: 3_000, ..Limits::default() };
    let server = serve(fixture.listen().await, limits, |_, message| ready(Some(message)));
    let mut silent = Vec::new();
    for count in [1, 999] {
        for _ in 0..count {
            silent.push(dial_silently(&fixture, server.addr()).await);
        }
        let mut conn = fixture.dial(server.addr()).await;
        let delivery = conn.info.caps.delivery;
        let sent = [Bytes::from("let me through")];
        exchange(delivery, &mut conn.writer, &mut conn.reader, &sent).await;
    }
    Applicable::Yes
}

/// Connects beneath the handshake if the fixture can, and sends nothing.
async fn dial_silently(fixture: &Fixture, to: &Addr) -> Box<dyn Any> {
    match fixture.silent.as_ref().or(fixture.raw.as_ref()) {
        Some(raw) => Box::new(soon("connecting", raw(to.clone())).await.expect("connecting")),
        None => Box::new(fixture.dial(to).await),
    }
}

pub(crate) async fn expectations_are_honoured_or_refused(fixture: Fixture) -> Applicable {
    let Pair { listener, dialer, accepted } = fixture.pair().await;
    for (side, info) in [("dialled", &dialer.info), ("accepted", &accepted.info)] {
        assert!(
            info.caps.secure || !matches!(info.proof, Some(PeerIdentity::Node(_))),
            "the {side} conn proves a node id, but is not secure; set `Caps::secure` if it is encrypted \
             from end to end, or else leave `Info::proof` empty"
        );
    }
    let server = serve(listener, Limits::default(), |_, message| ready(Some(message)));
    let unexpected = [
        Expect::Node(NodeId([7; 32])),
        Expect::Name("nobody.invalid".into()),
        Expect::Uid(4_000_000_000),
    ];
    for expect in unexpected {
        let target = Target { expect: expect.clone(), ..Target::new(server.addr().clone()) };
        match soon("dialling another peer", fixture.dialling().dial(&target)).await {
            Err(Error::Unsupported { .. } | Error::Unproven { .. }) => (),
            Err(other) => {
                panic!("expecting {expect:?} gave {other:?} instead of Unsupported or Unproven")
            }
            Ok(_) => panic!("expecting {expect:?} was ignored"),
        }
        for fault in FAULTS {
            let redial = fixture.dialling().redial(&target, fault);
            let result = soon("redialling another peer", redial).await;
            assert!(result.is_err(), "a redial after {fault:?} has ignored {expect:?}");
        }
    }
    let from = Some(Addr::new(server.addr().scheme(), "nowhere").expect("an address"));
    let target = Target { from, ..Target::new(server.addr().clone()) };
    let dialled = soon("dialling from nowhere", fixture.dialling().dial(&target)).await;
    assert!(dialled.is_err(), "dialling from a listener that does not exist was ignored");
    Applicable::Yes
}

pub(crate) async fn options_are_known_or_refused(fixture: Fixture) -> Applicable {
    let listener = fixture.listen().await;
    let target = Target::new(unknown_option(listener.addr()));
    let dialled = soon("dialling", fixture.dialling().dial(&target)).await.map(|_| ());
    let listened = fixture.transport.listen(&unknown_option(&fixture.listen)).await.map(|_| ());
    for (what, result) in [("dial", dialled), ("listen", listened)] {
        match result {
            Err(Error::Option { key, .. }) => assert_eq!(&*key, "no-such-option"),
            other => panic!("{what} with an unknown option gave {other:?} instead of Option"),
        }
    }
    Applicable::Yes
}

pub(crate) async fn addresses_are_checked_as_they_are_used(fixture: Fixture) -> Applicable {
    let Fixture { transport, listen, .. } = &fixture;
    let dialling = fixture.dialling();
    let listener = fixture.listen().await;
    let is_accepted = transport.check_addr(listen, AddrUse::Listen);
    assert!(is_accepted.is_ok(), "it listens at {listen}, but its check gave {is_accepted:?}");
    let is_accepted = dialling.check_addr(listener.addr(), AddrUse::Dial);
    assert!(is_accepted.is_ok(), "its own listener's address gave {is_accepted:?}");
    let bound = listener.addr().clone();
    drop(listener);
    let is_implemented = checks_addresses(&fixture);
    for addr in variants(&fixture, &bound).chain([listen.clone()]) {
        let checked = dialling.check_addr(&addr, AddrUse::Dial);
        let dialled = soon("dialling", dialling.dial(&Target::new(addr.clone()))).await.map(drop);
        assert_agreement(&addr, is_implemented, &checked, &dialled);
    }
    for addr in variants(&fixture, listen) {
        let checked = transport.check_addr(&addr, AddrUse::Listen);
        let listened = soon("listening", transport.listen(&addr)).await.map(drop);
        assert_agreement(&addr, is_implemented, &checked, &listened);
    }
    if is_implemented {
        Applicable::Yes
    } else {
        Applicable::No("the transport checks no addresses")
    }
}

/// Whether the transport implements `check_addr`. Others accept everything.
pub(crate) fn checks_addresses(fixture: &Fixture) -> bool {
    let addr = unknown_option(&fixture.listen);
    fixture.transport.check_addr(&addr, AddrUse::Listen).is_err()
}

/// Returns misspelt variants of an address. Some transports may accept them.
fn variants(fixture: &Fixture, addr: &Addr) -> impl Iterator<Item = Addr> {
    let rest = addr.rest();
    let no_port = rest.rsplit_once(':').map_or(rest, |(host, _)| host);
    let rests = [String::new(), format!("{rest}/"), format!("{rest}99999"), no_port.to_owned()];
    let scheme = addr.scheme().to_owned();
    let misspelt =
        rests.into_iter().map(move |rest| Addr::new(&scheme, &rest).expect("an address"));
    // The default port of a URL is not ours to use.
    let syntax = fixture.transport.describe_addr(addr).ok().and_then(|info| info.syntax());
    let has_own_port =
        move |addr: &Addr| !syntax.is_some_and(|syntax| syntax.has_default_port(addr));
    misspelt.filter(has_own_port).chain([unknown_option(addr)])
}

fn unknown_option(addr: &Addr) -> Addr {
    let separator = if addr.options().is_empty() { '?' } else { '&' };
    format!("{addr}{separator}no-such-option=1").parse().expect("an address")
}

/// Asserts that an address that the check refused cannot be used, and, if the transport implements
/// the check, that it refuses each address that cannot be parsed.
fn assert_agreement(addr: &Addr, is_implemented: bool, checked: &Result<()>, used: &Result<()>) {
    let is_malformed = matches!(used, Err(Error::Address { .. } | Error::Option { .. }));
    let agree = match checked {
        Ok(()) => !(is_implemented && is_malformed),
        Err(_) => used.is_err(),
    };
    assert!(agree, "the check of {addr} gave {checked:?}, but its use gave {used:?}");
}

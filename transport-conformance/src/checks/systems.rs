//! Checks of what differs between systems and networks: limits of the kernel, and names.

use rumormill_transport_api::{Error, HostPort, Listener, PeerIdentity, Target, Transport};

use crate::{Fixture, checks::Applicable, pair::soon};

/// macOS and the BSDs refuse a buffer beyond their limit. Linux lowers it, so there this checks less.
pub(crate) async fn refused_tuning_is_no_error(fixture: Fixture) -> Applicable {
    let mut applicable = Applicable::No("the transport has no options for the kernel's buffers");
    for key in ["recv_buffer", "send_buffer"] {
        let separator = if fixture.listen.options().is_empty() { '?' } else { '&' };
        let Ok(tuned) = format!("{}{separator}{key}={}", fixture.listen, i32::MAX).parse() else {
            continue;
        };
        match soon("listening", fixture.transport.listen(&tuned)).await {
            Ok(mut listener) => drop(fixture.connect(&mut listener).await),
            Err(Error::Option { .. }) => continue,
            Err(error) => panic!("listening at {tuned} gave {error:?} instead of a smaller buffer"),
        }
        applicable = Applicable::Yes;
    }
    applicable
}

pub(crate) async fn resolved_addresses_keep_their_name(fixture: Fixture) -> Applicable {
    let mut listener = fixture.listen().await;
    let Ok(HostPort::Socket(socket)) = HostPort::parse(listener.addr()) else {
        return Applicable::No("its addresses are no IP addresses");
    };
    let named = listener.addr().with_host(&format!("{NAME}:{}", socket.port()));
    let resolved = named.and_then(|named| named.resolved_to(socket)).expect("an address");
    // A handshake may wait for a call of `accept`.
    let accepting = async {
        let mut accepted = Vec::new();
        loop {
            accepted.push(listener.accept().await.expect("accepting"));
        }
    };
    let target = Target::new(resolved);
    let dialled = tokio::select! {
        dialled = soon("dialling", fixture.dialling().dial(&target)) => dialled,
        never = accepting => never,
    };
    match dialled.map(|conn| conn.info.proof) {
        Ok(Some(PeerIdentity::Name(name))) => assert_eq!(&*name, NAME, "another name was proven"),
        // The fixture's certificate is not for this name.
        Ok(_) | Err(Error::Unproven { .. }) => (),
        Err(error) => panic!("dialling {socket} as {NAME} gave {error:?}"),
    }
    Applicable::Yes
}

/// A name that never resolves (RFC 6761, section 6.4).
const NAME: &str = "resolved.invalid";

//! Connects to an address.

use std::{io, os::unix::net};

use rumormill_socket_file::{is_wrong_socket_type, socket};
use rumormill_transport_api::{Addr, Error, Expect, PeerIdentity, Result, Target};
use socket2::SockAddr;
use tokio::net::UnixStream;

use crate::{Settings, UnixConn, conn, path, peer_identity, prepare, unnamed_addr};

/// Dials without waiting: the kernel connects at once or returns an error.
pub(crate) fn dial(target: &Target, settings: &Settings) -> Result<UnixConn> {
    let addr = &target.addr;
    let expected = expected(target)?;
    let to = SockAddr::unix(path::parse(addr)?).map_err(|source| failure(addr, source))?;
    let (stream, proof) = connect(&to, settings).map_err(|source| failure(addr, source))?;
    check(addr, expected, &proof)?;
    Ok(conn(stream, unnamed_addr()?, addr.clone().without_options(), proof, settings))
}

/// Returns the user that the listener must run as, if the target expects one.
fn expected(target: &Target) -> Result<Option<u32>> {
    match target.expect {
        Expect::Any => Ok(None),
        Expect::Uid(uid) => Ok(Some(uid)),
        _ => Err(Error::unsupported(
            "proving a name or a key at unix://",
            "expect a user (Uid), which the kernel proves, or any peer",
        )),
    }
}

fn connect(to: &SockAddr, settings: &Settings) -> io::Result<(UnixStream, PeerIdentity)> {
    let socket = socket()?;
    socket.connect(to)?;
    let stream = UnixStream::from_std(net::UnixStream::from(socket))?;
    prepare(&stream, settings);
    let proof = peer_identity(&stream)?;
    Ok((stream, proof))
}

fn check(addr: &Addr, expected: Option<u32>, proof: &PeerIdentity) -> Result<()> {
    let Some(expected) = expected else { return Ok(()) };
    let problem = match proof {
        PeerIdentity::Process { uid, .. } if *uid == expected => return Ok(()),
        PeerIdentity::Process { uid, .. } => {
            format!("user {uid} listens there, not user {expected}")
        }
        _ => "the kernel did not say who listens there".into(),
    };
    Err(Error::Unproven { addr: addr.clone(), problem: problem.into() })
}

fn failure(addr: &Addr, source: io::Error) -> Error {
    use io::ErrorKind as Kind;
    match source.kind() {
        Kind::ConnectionRefused | Kind::NotFound => Error::no_listener(addr, source),
        Kind::WouldBlock => Error::Busy { what: format!("the listener at {addr}").into() },
        _ if is_wrong_socket_type(&source) => {
            addr.malformed("is a socket for datagrams or packets; dial one that is a stream")
        }
        _ => Error::io(format!("dialling {addr}"), source),
    }
}

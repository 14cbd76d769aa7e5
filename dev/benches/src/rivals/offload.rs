//! UDP with as many datagrams in each system call as the kernel allows.

use std::{
    array,
    io::{self, ErrorKind as Kind, IoSliceMut},
    net::{SocketAddr, UdpSocket},
    time::Duration,
};

use quinn_udp::{BATCH_SIZE, RecvMeta, Transmit, UdpSocketState};
use rustix::event::{PollFd, PollFlags, poll};

use crate::{
    meter::{Measurement, Meter},
    rivals::datagram::{bind, end},
};

pub(crate) fn send(
    destination: SocketAddr,
    size: usize,
    span: Duration,
) -> io::Result<Measurement> {
    let (socket, _) = bind()?;
    let state = UdpSocketState::new((&socket).into())?;
    let count = state.max_gso_segments().min(MAX_SEND_LEN / size);
    let contents = &*vec![0x5a; count * size];
    let transmit =
        Transmit { destination, ecn: None, contents, segment_size: Some(size), src_ip: None };
    let (meter, mut sent) = (Meter::start(), 0);
    while meter.elapsed() < span {
        wait(&socket, PollFlags::OUT, || state.try_send((&socket).into(), &transmit))?;
        sent += count as u64;
    }
    let measurement = meter.stop(sent);
    end(&socket, destination)?;
    Ok(measurement)
}

/// Counts datagrams until an empty one marks the end.
pub(crate) fn receive(socket: &UdpSocket) -> io::Result<Measurement> {
    let state = UdpSocketState::new(socket.into())?;
    state.set_recv_buffer_size(socket.into(), RECV_BUFFER)?;
    let (mut memory, mut metas) =
        (vec![0; BATCH_SIZE * MAX_RECV_LEN], [RecvMeta::default(); BATCH_SIZE]);
    let (meter, mut count) = (Meter::start(), 0);
    loop {
        let received = wait(socket, PollFlags::IN, || {
            let mut buffers = memory.chunks_mut(MAX_RECV_LEN);
            let mut buffers: [IoSliceMut<'_>; BATCH_SIZE] =
                array::from_fn(|_| IoSliceMut::new(buffers.next().unwrap_or_default()));
            state.recv(socket.into(), &mut buffers, &mut metas)
        })?;
        for meta in metas.iter().take(received) {
            if meta.len == 0 {
                return Ok(meter.stop(count));
            }
            count += meta.len.div_ceil(meta.stride) as u64;
        }
    }
}

/// Retries until the socket is ready.
fn wait<T>(
    socket: &UdpSocket,
    ready: PollFlags,
    mut attempt: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    loop {
        match attempt() {
            Err(error) if error.kind() == Kind::WouldBlock => {
                poll(&mut [PollFd::new(socket, ready)], None)?;
            }
            result => return result,
        }
    }
}

/// The maximum number of bytes in a send call.
const MAX_SEND_LEN: usize = 65_507;
/// The maximum number of bytes in a received datagram, or in several that were coalesced.
const MAX_RECV_LEN: usize = 64 << 10;
/// The default of rumormill's listeners.
const RECV_BUFFER: usize = 1 << 20;

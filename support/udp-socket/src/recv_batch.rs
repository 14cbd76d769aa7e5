//! The datagrams that one system call has received.
//!
//! What the kernel delivers in one piece is copied in one piece, and its messages share that
//! allocation. Only messages that fit the connection's queue are copied, so limits count the memory
//! that is really held.

use std::{
    array,
    io::{self, IoSliceMut},
    net::{IpAddr, SocketAddr},
};

use quinn_udp::{RecvMeta, UdpSockRef, UdpSocketState};

/// The buffers for the datagrams of one system call, and their metadata.
pub(crate) struct RecvBatch {
    memory: Vec<u8>,
    meta: [RecvMeta; BATCH_SIZE],
    count: usize,
}

/// Datagrams of one peer that the system has coalesced (GRO).
pub(crate) struct CoalescedDatagrams<'a> {
    pub(crate) from: SocketAddr,
    /// The local address that they were sent to, if the system reports it.
    pub(crate) local_ip: Option<IpAddr>,
    bytes: &'a [u8],
    /// The length of each datagram. The last one may be shorter.
    stride: usize,
}

/// Messages of the same length, which lie behind each other in memory.
#[derive(Clone, Copy)]
pub(crate) struct Segments<'a> {
    bytes: &'a [u8],
    pub(crate) len: usize,
}

impl RecvBatch {
    pub(crate) fn new() -> Self {
        let meta = array::from_fn(|_| RecvMeta::default());
        // Pages that are never written to take no memory.
        Self { memory: vec![0; BATCH_SIZE * BUFFER_LEN], meta, count: 0 }
    }

    /// Removes all datagrams.
    pub(crate) fn clear(&mut self) {
        self.count = 0;
    }

    /// Receives the datagrams that have arrived, and replaces the earlier ones by them.
    pub(crate) fn receive(
        &mut self,
        state: &UdpSocketState,
        socket: UdpSockRef<'_>,
    ) -> io::Result<()> {
        self.clear();
        let mut buffers = self.memory.chunks_mut(BUFFER_LEN);
        let mut buffers: [IoSliceMut<'_>; BATCH_SIZE] =
            array::from_fn(|_| IoSliceMut::new(buffers.next().unwrap_or_default()));
        self.count = state.recv(socket, &mut buffers, &mut self.meta)?;
        Ok(())
    }

    /// Whether there are no datagrams.
    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Whether more datagrams may be waiting that did not fit.
    pub(crate) fn is_full(&self) -> bool {
        self.count == BATCH_SIZE
    }

    pub(crate) fn datagrams(&self) -> impl Iterator<Item = CoalescedDatagrams<'_>> {
        let meta = self.meta.iter().take(self.count);
        meta.zip(self.memory.chunks(BUFFER_LEN)).map(|(meta, buffer)| CoalescedDatagrams {
            from: meta.addr,
            local_ip: meta.dst_ip,
            bytes: buffer.get(..meta.len).unwrap_or(buffer),
            stride: meta.stride,
        })
    }
}

impl<'a> CoalescedDatagrams<'a> {
    /// Returns the messages: first those of equal length, then a shorter last one.
    pub(crate) fn segments(&self) -> impl Iterator<Item = Segments<'a>> {
        let rest = self.bytes.len().checked_rem(self.stride).unwrap_or(0);
        let (same_len, last) = self.bytes.split_at(self.bytes.len() - rest);
        let same_len =
            Segments::cut(same_len, if self.stride == 0 { same_len.len() } else { self.stride });
        let last = (!last.is_empty()).then_some(Segments::one(last));
        let is_short = same_len.bytes.is_empty() && last.is_some();
        (!is_short).then_some(same_len).into_iter().chain(last)
    }
}

impl<'a> Segments<'a> {
    /// Creates segments of one message.
    pub(crate) fn one(bytes: &'a [u8]) -> Self {
        Self { bytes, len: bytes.len() }
    }

    /// Creates segments of the messages of `len` bytes each that `bytes` consists of.
    pub(crate) fn cut(bytes: &'a [u8], len: usize) -> Self {
        Self { bytes, len: len.min(bytes.len()) }
    }

    /// Returns the number of messages. An empty message is always alone.
    pub(crate) fn count(&self) -> usize {
        self.bytes.len().checked_div(self.len).unwrap_or(1)
    }

    /// Returns the bytes of the first `count` messages.
    pub(crate) fn first(&self, count: usize) -> &'a [u8] {
        self.bytes.get(..count * self.len).unwrap_or(self.bytes)
    }
}

/// Datagrams, or groups of coalesced ones, that one call receives. More would bring more messages
/// at once than a conn has room for.
const BATCH_SIZE: usize = 8;
/// The length of a buffer in bytes. No datagram or group is longer, so none is ever truncated.
const BUFFER_LEN: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn coalesced_datagrams_are_split_into_messages() {
        let check = |len: usize, stride: usize, expected: &[(usize, usize)]| {
            let bytes = vec![0; len];
            let from = SocketAddr::from(([127, 0, 0, 1], 1));
            let datagrams = CoalescedDatagrams { from, local_ip: None, bytes: &bytes, stride };
            let groups: Vec<_> =
                datagrams.segments().map(|group| (group.count(), group.len)).collect();
            assert_eq!(groups, expected, "{len} by {stride}");
        };
        check(0, 0, &[(1, 0)]);
        check(7, 7, &[(1, 7)]);
        check(7, 0, &[(1, 7)]);
        check(7, 9, &[(1, 7)]);
        check(21, 7, &[(3, 7)]);
        check(22, 7, &[(3, 7), (1, 1)]);
    }
}

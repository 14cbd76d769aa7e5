//! Decides which messages are sent in one system call. The kernel or the network card splits them
//! into datagrams (GSO).

use rumormill_transport_api::Batch;

use crate::settings::MAX_MESSAGE;

/// Limits of the messages that are sent together to one peer.
#[derive(Clone, Copy)]
pub(crate) struct SegmentLimits {
    /// The maximum number of messages. 1 if the system cannot split them.
    pub(crate) count: usize,
    /// The maximum length of each message, which must fit into one network packet.
    pub(crate) packet: usize,
}

/// Returns how many messages from `first` on are sent together, at least 1: those of the same
/// length, and a shorter one behind them.
pub(crate) fn segment_count(batch: &Batch, first: usize, limits: SegmentLimits) -> usize {
    let len_of = |at: usize| batch.get(at).map_or(0, |message| message.len());
    let len = len_of(first);
    if len == 0 || limits.packet < len {
        return 1;
    }
    let max = limits.count.min(MAX_MESSAGE / len);
    let same_len = (first..).take(max).take_while(|at| len_of(*at) == len).count();
    let has_shorter = same_len < max && (1..len).contains(&len_of(first + same_len));
    (same_len + usize::from(has_shorter)).max(1)
}

/// Returns the bytes of `count` messages from `first` on as one slice. `buffer` is used if they are
/// not contiguous.
pub(crate) fn contiguous<'a>(
    batch: &'a Batch,
    first: usize,
    count: usize,
    buffer: &'a mut Vec<u8>,
) -> &'a [u8] {
    let slices = |at| batch.get(at).into_iter().flat_map(|message| message.slices());
    let mut first_slices = slices(first);
    if let (1, Some(whole), None) = (count, first_slices.next(), first_slices.next()) {
        return whole;
    }
    buffer.clear();
    (first..first + count).flat_map(slices).for_each(|slice| buffer.extend_from_slice(slice));
    buffer
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: SegmentLimits = SegmentLimits { count: 4, packet: 1000 };

    fn batch(lens: &[usize]) -> Batch {
        lens.iter().map(|len| vec![*len as u8; *len]).collect()
    }

    #[test]
    fn messages_of_one_length_and_a_shorter_one_are_sent_together() {
        let check = |lens: &[usize], expected: &[usize]| {
            let (batch, mut counts) = (batch(lens), Vec::new());
            while counts.iter().sum::<usize>() < lens.len() {
                counts.push(segment_count(&batch, counts.iter().sum(), LIMITS));
            }
            assert_eq!(counts, expected, "{lens:?}");
        };
        check(&[5, 5, 5], &[3]);
        check(&[5, 5, 3, 5], &[3, 1]);
        check(&[5, 7, 7], &[1, 2]);
        check(&[5, 5, 5, 5, 5, 5], &[4, 2]);
        check(&[5, 5, 5, 5, 3], &[4, 1]);
        check(&[5, 0, 0, 5], &[1, 1, 1, 1]);
        check(&[1000, 1000, 1001, 1001], &[2, 1, 1]);
    }

    #[test]
    fn messages_sent_together_fit_into_the_longest_datagram() {
        let limits = SegmentLimits { count: 64, packet: MAX_MESSAGE };
        let equal = |len| batch(&[len; 64]);
        assert_eq!(segment_count(&equal(MAX_MESSAGE), 0, limits), 1);
        assert_eq!(segment_count(&equal(1200), 0, limits), MAX_MESSAGE / 1200);
        assert_eq!(segment_count(&equal(64), 0, limits), 64);
        assert_eq!(segment_count(&equal(64), 0, SegmentLimits { count: 1, packet: 1200 }), 1);
    }

    #[test]
    fn messages_and_their_parts_are_joined_in_order() {
        let mut batch: Batch = ["ab"].into_iter().collect();
        batch.push_parts(["c".into(), "d".into()]);
        batch.push_slice(b"e");
        let mut buffer = b"left from before".to_vec();
        assert_eq!(contiguous(&batch, 0, 3, &mut buffer), b"abcde");
        assert_eq!(contiguous(&batch, 1, 1, &mut buffer), b"cd");
        assert_eq!(contiguous(&batch, 0, 1, &mut buffer), b"ab");
        assert_eq!(contiguous(&batch, 2, 1, &mut buffer), b"e");
    }
}

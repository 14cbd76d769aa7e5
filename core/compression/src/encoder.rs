//! Compresses the bytes for which that pays.

use lz4_flex::block::{compress_into, get_maximum_output_size};

/// Returns `head`, followed by the compressed `bytes`; `None` if that saves too little.
pub(crate) fn compress(head: &[u8], bytes: &[u8]) -> Option<Vec<u8>> {
    let len = u32::try_from(bytes.len()).ok()?;
    if bytes.len() < MIN_LEN || looks_random(bytes, len) {
        return None;
    }
    let start = head.len() + size_of_val(&len);
    let mut compressed = vec![0; start + get_maximum_output_size(bytes.len())];
    compressed[..head.len()].copy_from_slice(head);
    compressed[head.len()..start].copy_from_slice(&len.to_be_bytes());
    let block_len = compress_into(bytes, &mut compressed[start..])
        .expect("invariant: the buffer has room for the longest block");
    // A smaller saving is not worth the receiver's time and second buffer.
    if block_len > bytes.len() - bytes.len() / 8 {
        return None;
    }
    compressed.truncate(start + block_len);
    // Queues count the length of a message, and not its capacity.
    compressed.shrink_to_fit();
    Some(compressed)
}

/// Whether a sample has about as many different bytes as a random one, like images and ciphertext. LZ4 would have to
/// copy all of them to find that out.
fn looks_random(bytes: &[u8], len: u32) -> bool {
    let mut is_seen = [false; 256];
    for number in 0..SAMPLES {
        // Equal steps could hit the same field in each record of a table.
        let fraction = number.wrapping_mul(GOLDEN_RATIO);
        let index = (u64::from(fraction) * u64::from(len)) >> 32;
        is_seen[usize::from(bytes[index as usize])] = true;
    }
    is_seen.iter().filter(|is_seen| **is_seen).count() > MAX_DIFFERENT_SAMPLES
}

/// Shorter messages have too few repetitions, and are sent as they are.
const MIN_LEN: usize = 256;
const SAMPLES: u32 = 128;
/// Random bytes have 101 different ones among the samples, give or take 4. Text has about 40.
const MAX_DIFFERENT_SAMPLES: usize = 88;
/// The fractional part of the golden ratio in 32 bits. Its multiples are spread evenly, and have no period.
const GOLDEN_RATIO: u32 = 0x9e37_79b9;

#[cfg(test)]
mod tests {
    use rand::{Rng, RngExt, SeedableRng, rngs::StdRng};

    use super::*;
    use crate::expand;

    fn random(len: usize, rng: &mut StdRng) -> Vec<u8> {
        let mut bytes = vec![0; len];
        rng.fill_bytes(&mut bytes);
        bytes
    }

    #[test]
    fn repetitive_bytes_shrink_and_expand_to_what_they_were() {
        let rng = &mut StdRng::seed_from_u64(1);
        for len in [MIN_LEN, 1000, 65_534, 65_535, 65_536, 300_000] {
            for period in [1, 2, 3, 7, 16, 60] {
                let mut bytes: Vec<_> = random(period, rng).into_iter().cycle().take(len).collect();
                (0..len / 100).for_each(|_| bytes[rng.random_range(0..len)] = rng.random());
                let compressed = compress(b"head", &bytes).unwrap();
                assert!(compressed.capacity() < len / 2, "{len} bytes, period {period}");
                let mut expanded = Vec::new();
                expand(compressed.strip_prefix(b"head").unwrap(), len, &mut expanded).unwrap();
                assert!(expanded == bytes, "{len} bytes, period {period}");
            }
        }
    }

    #[test]
    fn bytes_that_would_hardly_shrink_are_left_alone() {
        let rng = &mut StdRng::seed_from_u64(2);
        assert_eq!(compress(b"", &[0; MIN_LEN - 1]), None);
        let like_base64: Vec<_> = random(10_000, rng).iter().map(|byte| byte % 64).collect();
        assert_eq!(compress(b"", &like_base64), None);
        for len in [1000, 10_000, 1 << 20] {
            assert!(looks_random(&random(len, rng), len as u32), "{len} bytes");
        }
    }

    #[test]
    fn a_table_is_compressed_although_each_record_begins_with_a_random_id() {
        let rng = &mut StdRng::seed_from_u64(3);
        for count in [128, 1000, 1024] {
            let table = (0..count).flat_map(|_| [random(16, rng), vec![0; 16]].concat());
            assert!(compress(b"", &table.collect::<Vec<_>>()).is_some(), "{count} records");
        }
    }
}

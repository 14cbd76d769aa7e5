//! Suggestions of known words for misspelt ones, for use in errors.

/// Returns the word of `known` that is most similar to `word`, if any is similar enough.
///
/// The measure is the Damerau–Levenshtein distance. At most a third of the word may differ.
pub fn nearest<'a>(word: &str, known: &[&'a str]) -> Option<&'a str> {
    if MAX_WORD_LEN < word.len() {
        return None;
    }
    let distance = |name: &&str| strsim::osa_distance(word, name);
    let best = known.iter().copied().min_by_key(distance)?;
    (distance(&best) <= word.len().max(3) / 3).then_some(best)
}

/// Longer words get no suggestion: the time to compute the distance grows with the word, which may
/// come from a peer.
const MAX_WORD_LEN: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_near_is_suggested() {
        let known = ["quic", "tcp", "udp", "unix"];
        assert_eq!(nearest("quik", &known), Some("quic"));
        assert_eq!(nearest("tpc", &known), Some("tcp"));
        assert_eq!(nearest("carrier-pigeon", &known), None);
        assert_eq!(nearest(&"t".repeat(100_000), &known), None);
        assert_eq!(nearest("x", &[]), None);
    }
}

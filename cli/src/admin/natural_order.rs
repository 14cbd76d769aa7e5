//! The order of names in lists: by the alphabet, with numbers by their value, so `db-2` precedes `db-10`.

use std::cmp::Ordering;

/// Compares two names. Case and leading zeros count only if the names are equal otherwise.
pub(super) fn compare(one: &str, other: &str) -> Ordering {
    parts(one).cmp(parts(other)).then_with(|| one.cmp(other))
}

/// Returns the runs of digits and of other characters. A number has its length first, so that it may have
/// any number of digits.
fn parts(name: &str) -> impl Iterator<Item = (bool, usize, Vec<u8>)> {
    name.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()).map(|run| {
        if run.iter().all(u8::is_ascii_digit) {
            let digits: Vec<_> = run.iter().copied().skip_while(|digit| *digit == b'0').collect();
            (false, digits.len(), digits)
        } else {
            (true, 0, run.to_ascii_lowercase())
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_in_their_order() {
        let long = format!("db-{}", "9".repeat(40));
        let sorted =
            ["", "7", "api", "DB-1", "db-02", "db-2", "db-2b", "db-10", &long, "web", "日本"];
        let mut names = sorted;
        names.reverse();
        names.sort_by(|one, other| compare(one, other));
        assert_eq!(names, sorted);
    }
}

//! The order of the extensions of a ClientHello, and the length of its padding.

/// What a client may change between its two ClientHellos, in 16 bytes. The cookie carries it, so that a
/// listener can rebuild the first one without having kept anything.
///
/// The lowest 16 bits are the length of the padding plus one, or 0 without padding. The others number the
/// permutation of the extensions, or are all set if there are too many for that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Layout(pub(crate) [u8; 16]);

impl Layout {
    /// `kinds` are the types of the extensions, in their order.
    pub(super) fn new(kinds: &[u16], padding: Option<usize>) -> Self {
        let mut order = 0;
        if kinds.len() > MAX_ORDERED {
            order = UNKNOWN_ORDER;
        } else {
            for (at, kind) in kinds.iter().enumerate().rev() {
                let rank = kinds[at..].iter().filter(|later| *later < kind).count();
                order = order * (kinds.len() - at) as u128 + rank as u128;
            }
        }
        let padding = padding.map_or(0, |len| u16::try_from(len + 1).unwrap_or(u16::MAX));
        Self((order << 16 | u128::from(padding)).to_be_bytes())
    }

    /// Returns the layout with which a cookie begins.
    pub(crate) fn of_cookie(cookie: &[u8; 32]) -> Self {
        Self(std::array::from_fn(|at| cookie[at]))
    }

    pub(super) fn padding(self) -> Option<usize> {
        let [.., high, low] = self.0;
        usize::from(u16::from_be_bytes([high, low])).checked_sub(1)
    }

    /// Returns the types in the order of this layout.
    pub(super) fn order(self, mut kinds: Vec<u16>) -> Vec<u16> {
        let mut order = u128::from_be_bytes(self.0) >> 16;
        if order == UNKNOWN_ORDER {
            return kinds;
        }
        kinds.sort_unstable();
        let count = kinds.len();
        let next = |left: usize| {
            let rank = (order % left as u128) as usize;
            order /= left as u128;
            kinds.remove(rank)
        };
        (1..=count).rev().map(next).collect()
    }
}

/// 30! is less than 2 to the 112th.
const MAX_ORDERED: usize = 30;
const UNKNOWN_ORDER: u128 = u128::MAX >> 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_order_of_up_to_30_extensions_is_restored() {
        for count in 0..=MAX_ORDERED as u16 {
            let shuffled = (0..count).map(|kind| kind * 7 % 31).collect();
            for kinds in [(0..count).rev().collect::<Vec<_>>(), shuffled] {
                let repeated = kinds.iter().rev().copied().collect();
                assert_eq!(Layout::new(&kinds, Some(9)).order(repeated), kinds);
            }
        }
        let many: Vec<_> = (0..40).rev().collect();
        assert_eq!(Layout::new(&many, None).order(many.clone()), many);
    }
}

//! How much a node trusts its own observations.
//!
//! Lifeguard's local health multiplier (arXiv 1707.00788): a node that gets no acks, and no nacks
//! from its helpers either, is probably slow itself, and allows more time.

use std::time::Duration;

/// The local health score: the multiplier of timeouts, less one.
#[derive(Debug, Default)]
pub(crate) struct Awareness(u32);

/// The paper's S: timeouts get up to nine times as long.
const MAX_SCORE: u32 = 8;

impl Awareness {
    /// A probe was answered.
    pub(crate) fn probe_acked(&mut self) {
        self.0 = self.0.saturating_sub(1);
    }

    /// A probe was not answered. Of the `asked` helpers, `silent` did not even send a nack.
    ///
    /// The paper also adds one for the probe itself. Here, as in memberlist, a probe whose helpers
    /// all sent a nack adds nothing: the target is the silent node.
    pub(crate) fn probe_failed(&mut self, asked: usize, silent: usize) {
        self.worsen(if asked == 0 { 1 } else { silent });
    }

    /// This node was suspected, and had to refute that.
    pub(crate) fn suspected(&mut self) {
        self.worsen(1);
    }

    /// This node was paused for a while.
    pub(crate) fn paused(&mut self) {
        self.worsen(1);
    }

    pub(crate) fn score(&self) -> u32 {
        self.0
    }

    pub(crate) fn stretch(&self, time: Duration) -> Duration {
        time.saturating_mul(1 + self.0)
    }

    fn worsen(&mut self, by: usize) {
        self.0 = self.0.saturating_add(u32::try_from(by).unwrap_or(MAX_SCORE)).min(MAX_SCORE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_stays_within_its_bounds() {
        let mut awareness = Awareness::default();
        awareness.probe_acked();
        assert_eq!(awareness.score(), 0);
        awareness.probe_failed(0, 0);
        awareness.suspected();
        assert_eq!(awareness.stretch(Duration::from_secs(1)), Duration::from_secs(3));
        awareness.probe_failed(3, 0);
        assert_eq!(awareness.score(), 2, "all helpers have replied");
        awareness.probe_failed(3, 2);
        assert_eq!(awareness.score(), 4);
        awareness.probe_failed(3, usize::MAX);
        assert_eq!(awareness.stretch(Duration::from_secs(1)), Duration::from_secs(9));
        (0..9).for_each(|_| awareness.probe_acked());
        assert_eq!(awareness.score(), 0);
    }
}

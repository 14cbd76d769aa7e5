//! Rounds in which the rivals take turns, so that other load on the machine affects them alike.

use crate::{report::decimal, statistics::median};

/// A sample of each rival from each round.
pub struct Rounds<R, S> {
    samples: Vec<(R, S)>,
}

impl<R: Copy + PartialEq, S> Rounds<R, S> {
    /// Adds the sample of a rival's next round.
    pub fn add(&mut self, rival: R, sample: S) {
        self.samples.push((rival, sample));
    }

    /// Returns the samples of a rival, in the order of the rounds.
    pub fn samples(&self, rival: R) -> impl Iterator<Item = &S> {
        self.samples.iter().filter(move |(other, _)| *other == rival).map(|(_, sample)| sample)
    }

    /// Returns the median of a figure; NaN if the rival has not run.
    pub fn median(&self, rival: R, figure: impl Fn(&S) -> f64) -> f64 {
        median(self.samples(rival).map(figure))
    }

    /// Returns the median of the ratios to `baseline` in each round, because both ran under the same load
    /// in a round; NaN if one of them has not run.
    pub fn ratio(&self, rival: R, baseline: R, figure: impl Fn(&S) -> f64) -> f64 {
        let pairs = self.samples(rival).zip(self.samples(baseline));
        median(pairs.map(|(sample, baseline)| figure(sample) / figure(baseline)))
    }

    /// Formats [`ratio`](Self::ratio), behind a `~` if the ratio of the medians disagrees with it. The rounds
    /// were then too short or too few.
    pub fn ratio_cell(&self, rival: R, baseline: R, figure: impl Fn(&S) -> f64) -> String {
        let ratio = self.ratio(rival, baseline, &figure);
        let of_medians = self.median(rival, &figure) / self.median(baseline, &figure);
        let mark = if (of_medians / ratio - 1.0).abs() > MAX_DISAGREEMENT { "~" } else { "" };
        format!("{mark}{}", decimal(ratio))
    }
}

impl<R, S> Default for Rounds<R, S> {
    fn default() -> Self {
        Self { samples: Vec::new() }
    }
}

/// The share by which the ratio of the medians may differ from the median of the ratios.
const MAX_DISAGREEMENT: f64 = 0.1;

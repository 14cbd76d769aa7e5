//! Tracks which rumors of an origin were delivered and which were given up.
//!
//! It has a floor, up to which all numbers are settled, and a bitmap of the numbers above it. Only
//! a rumor with a valid signature moves it, so no other member can make this node give up rumors by
//! claiming a high number.

use std::time::Duration;

use crate::time::Time;

/// The rumors of an origin in one epoch. Its size is bounded, whatever their numbers are.
#[derive(Debug)]
pub(crate) struct DeliveryWindow {
    pub(crate) epoch: u64,
    /// All numbers up to it are settled, once a rumor was received.
    floor: u64,
    /// Which numbers above the floor are settled; the bit of each is its number modulo the width.
    settled: Vec<u64>,
    /// No promised number below this one is missing.
    scanned: u64,
    /// The highest number that was received; 0 if none was.
    highest: u64,
    /// From this number on, each rumor is delivered or reported in a gap. Lower ones may be
    /// delivered.
    promised: u64,
    /// When `promised` was set.
    promised_at: Time,
    /// Since when rumors have been missing, and up to which number they were missing then.
    missing_since: Option<(Time, u64)>,
    /// When a rumor was received last.
    last_received: Time,
}

/// A range of numbers, including both ends.
pub(crate) type NumberRange = (u64, u64);

/// How many numbers above the floor are tracked at first.
pub(crate) const WIDTH: u64 = 1024;
/// How many are tracked at most: 13 s of the default quota.
const MAX_WIDTH: u64 = 65_536;

const WORDS: usize = WIDTH as usize / 64;

impl DeliveryWindow {
    pub(crate) fn new(epoch: u64, promised: u64, now: Time) -> Self {
        Self {
            epoch,
            floor: 0,
            settled: vec![0; WORDS],
            scanned: 0,
            highest: 0,
            promised: promised.max(1),
            promised_at: now,
            missing_since: None,
            last_received: now,
        }
    }

    /// Whether a number is promised and not settled.
    pub(crate) fn is_missing(&self, number: u64) -> bool {
        number >= self.promised && !self.is_settled(number)
    }

    /// Whether this number was delivered or given up. There is no number 0.
    pub(crate) fn is_settled(&self, number: u64) -> bool {
        match number.checked_sub(self.floor) {
            None | Some(0) => true,
            Some(above) if above <= self.width() => self.has(number),
            Some(_) => false,
        }
    }

    /// Marks a number as delivered that was not settled, and whose rumor was verified. Returns what
    /// is given up by that.
    ///
    /// `retention` is how long members keep rumors. If no promised number was received for that
    /// long, the watermark was wrong, and the promise starts at this number.
    pub(crate) fn mark_delivered(
        &mut self,
        number: u64,
        now: Time,
        retention: Duration,
    ) -> Vec<NumberRange> {
        let is_mistaken = number.max(self.highest) < self.promised;
        if is_mistaken && retention <= now.since(self.promised_at) {
            self.promised = number;
            self.scanned = 0;
        }
        if self.highest == 0 {
            self.floor = number.saturating_sub(WIDTH).min(self.promised - 1);
        }
        while self.width() < MAX_WIDTH
            && number.saturating_sub(self.first_unscanned()) >= self.width()
        {
            self.widen();
        }
        let gaps = if self.width() < number.saturating_sub(self.floor) {
            self.slide(number - self.width())
        } else {
            Vec::new()
        };
        self.set(number);
        self.highest = self.highest.max(number);
        self.last_received = now;
        self.update_missing_since(now);
        gaps
    }

    /// Promises the numbers from this one on, unless they are promised already.
    pub(crate) fn promise(&mut self, from: u64, now: Time) {
        self.promised = self.promised.min(from).max(self.floor.saturating_add(1));
        self.promised_at = now;
        self.scanned = 0;
        self.update_missing_since(now);
    }

    /// Promises exactly the numbers from this one on. Returns those that have left the window unpromised.
    pub(crate) fn move_promise(&mut self, from: u64, now: Time) -> Option<NumberRange> {
        let last = self.floor.min(std::mem::replace(&mut self.promised, from) - 1);
        self.scanned = 0;
        self.update_missing_since(now);
        (from <= last).then_some((from, last))
    }

    /// The promised numbers that exist and are missing.
    pub(crate) fn missing(&self) -> impl Iterator<Item = u64> {
        (self.first_unscanned()..=self.highest).filter(|number| !self.has(*number))
    }

    /// The highest number that was received, or that existed when this node joined.
    pub(crate) fn highest_known(&self) -> u64 {
        self.highest.max(self.promised - 1)
    }

    /// The highest number that was received; 0 if none was.
    pub(crate) fn highest(&self) -> u64 {
        self.highest
    }

    /// The number up to which no promised rumor is missing.
    pub(crate) fn prefix(&self) -> u64 {
        let first = self.missing_since.and_then(|_| self.missing().next());
        first.map_or(self.highest, |first| first - 1)
    }

    pub(crate) fn last_received(&self) -> Time {
        self.last_received
    }

    /// When missing numbers are given up, unless they arrive before.
    pub(crate) fn due(&self, retention: Duration) -> Option<Time> {
        self.missing_since.map(|(since, _)| since + retention)
    }

    /// Gives up the numbers that have been missing for so long that no member has them any more.
    pub(crate) fn expire(&mut self, now: Time, retention: Duration) -> Vec<NumberRange> {
        let is_old = |(since, _): &(Time, u64)| retention <= now.since(*since);
        let Some((_, up_to)) = self.missing_since.filter(is_old) else { return Vec::new() };
        let gaps = self.give_up(up_to);
        self.update_missing_since(now);
        gaps
    }

    /// Gives up all missing numbers.
    pub(crate) fn close(&mut self) -> Vec<NumberRange> {
        self.missing_since = None;
        self.give_up(u64::MAX)
    }

    fn give_up(&mut self, up_to: u64) -> Vec<NumberRange> {
        let lost: Vec<u64> = self.missing().take_while(|number| *number <= up_to).collect();
        let mut gaps = Vec::new();
        for number in lost {
            self.set(number);
            extend(&mut gaps, (number, number));
        }
        gaps
    }

    /// Moves the floor, and gives up the promised numbers that are missing below it.
    fn slide(&mut self, floor: u64) -> Vec<NumberRange> {
        let first = self.floor + 1;
        let last = floor.min(self.floor.saturating_add(self.width()));
        let mut gaps = Vec::new();
        for number in first..=last {
            if !self.take(number) && self.promised <= number {
                extend(&mut gaps, (number, number));
            }
        }
        let beyond = self.promised.max(last + 1);
        if beyond <= floor {
            extend(&mut gaps, (beyond, floor));
        }
        self.floor = floor;
        gaps
    }

    /// Updates since when numbers are missing.
    fn update_missing_since(&mut self, now: Time) {
        let first = self.missing().next();
        self.scanned = first.unwrap_or_else(|| self.highest.saturating_add(1));
        self.missing_since = match (first, self.missing_since) {
            (None, _) => None,
            (Some(first), Some((since, up_to))) if first <= up_to => Some((since, up_to)),
            (Some(_), _) => Some((now, self.highest)),
        };
    }

    fn first_unscanned(&self) -> u64 {
        self.promised.max(self.floor.saturating_add(1)).max(self.scanned)
    }

    fn width(&self) -> u64 {
        self.settled.len() as u64 * 64
    }

    /// Doubles the width.
    fn widen(&mut self) {
        let tracked = self.floor.saturating_add(1)..=self.highest;
        let settled: Vec<u64> = tracked.filter(|number| self.has(*number)).collect();
        self.settled = vec![0; 2 * self.settled.len()];
        settled.into_iter().for_each(|number| self.set(number));
    }

    fn bit_position(&self, number: u64) -> (usize, u64) {
        // The width is a power of two.
        let at = number & (self.width() - 1);
        ((at / 64) as usize, 1 << (at % 64))
    }

    fn has(&self, number: u64) -> bool {
        let (word, bit) = self.bit_position(number);
        self.settled.get(word).is_some_and(|word| word & bit != 0)
    }

    fn set(&mut self, number: u64) {
        let (word, bit) = self.bit_position(number);
        self.settled.get_mut(word).into_iter().for_each(|word| *word |= bit);
    }

    fn take(&mut self, number: u64) -> bool {
        let was_there = self.has(number);
        let (word, bit) = self.bit_position(number);
        self.settled.get_mut(word).into_iter().for_each(|word| *word &= !bit);
        was_there
    }
}

/// Appends a range behind all others, and joins it with the last one if they touch.
pub(super) fn extend(ranges: &mut Vec<NumberRange>, (from, to): NumberRange) {
    match ranges.last_mut() {
        Some((_, last)) if *last + 1 == from => *last = to,
        _ => ranges.push((from, to)),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    const RETENTION: Duration = Duration::from_secs(120);

    fn at(seconds: u64) -> Time {
        Time(Duration::from_secs(seconds))
    }

    fn window(promised: u64, numbers: &[u64]) -> DeliveryWindow {
        let mut window = DeliveryWindow::new(1, promised, at(0));
        for number in numbers {
            assert!(!window.is_settled(*number), "{number}");
            assert_eq!(window.mark_delivered(*number, at(0), RETENTION), []);
        }
        window
    }

    fn missing(window: &DeliveryWindow) -> Vec<u64> {
        window.missing().collect()
    }

    #[test]
    fn each_number_is_taken_once_in_any_order() {
        let window = window(1, &[3, 1, 2, 7]);
        assert!([0, 1, 2, 3, 7].iter().all(|number| window.is_settled(*number)));
        assert!([4, 5, 6, 8, u64::MAX].iter().all(|number| !window.is_settled(*number)));
        assert_eq!((missing(&window), window.prefix()), (vec![4, 5, 6], 3));
    }

    #[test]
    fn numbers_that_leave_the_window_are_given_up_once() {
        let mut window = window(1, &[2, 3, 5]);
        assert_eq!(window.mark_delivered(MAX_WIDTH + 1, at(0), RETENTION), [(1, 1)]);
        assert_eq!(window.mark_delivered(MAX_WIDTH + 6, at(0), RETENTION), [(4, 4), (6, 6)]);
        assert_eq!(
            window.mark_delivered(3 * MAX_WIDTH, at(0), RETENTION),
            [(7, MAX_WIDTH), (MAX_WIDTH + 2, MAX_WIDTH + 5), (MAX_WIDTH + 7, 2 * MAX_WIDTH)]
        );
        assert!([1, 4, 6, 2 * MAX_WIDTH].iter().all(|number| window.is_settled(*number)));
        assert_eq!(window.mark_delivered(u64::MAX, at(0), RETENTION).len(), 2);
        assert!(window.is_settled(u64::MAX) && !window.is_settled(u64::MAX - 1));
    }

    #[test]
    fn missing_numbers_are_given_up_after_the_retention_time() {
        let mut window = window(1, &[3]);
        assert_eq!(window.due(RETENTION), Some(at(120)));
        window.mark_delivered(6, at(100), RETENTION);
        assert_eq!(window.expire(at(119), RETENTION), []);
        assert_eq!(window.expire(at(120), RETENTION), [(1, 2)]);
        assert_eq!((window.due(RETENTION), window.prefix()), (Some(at(240)), 3));
        window.mark_delivered(4, at(130), RETENTION);
        assert!(window.is_settled(1) && !window.is_settled(5));
        window.mark_delivered(5, at(130), RETENTION);
        assert_eq!((window.due(RETENTION), window.expire(at(999), RETENTION)), (None, vec![]));
    }

    #[test]
    fn numbers_before_a_join_may_arrive_and_cause_no_gap() {
        let mut window = window(11, &[8, 12]);
        assert_eq!((missing(&window), window.is_settled(3)), (vec![11], false));
        assert_eq!(window.close(), [(11, 11)]);
        assert_eq!(window.mark_delivered(MAX_WIDTH + 976, at(0), RETENTION), [(13, 976)]);
        let mut late = DeliveryWindow::new(1, 5000, at(0));
        assert_eq!(late.mark_delivered(5000, at(0), RETENTION), []);
        late.promise(4990, at(0));
        assert_eq!(missing(&late).len(), 10);
        late.promise(1, at(0));
        assert_eq!(missing(&late).len(), 1023, "no more than the window has");
    }

    #[test]
    fn a_watermark_that_is_too_high_is_corrected_after_the_retention_time() {
        let mut window = DeliveryWindow::new(1, u64::MAX, at(0));
        assert_eq!(window.mark_delivered(50, at(10), RETENTION), []);
        assert_eq!(
            (window.mark_delivered(52, at(20), RETENTION), missing(&window)),
            (vec![], vec![])
        );
        assert_eq!(
            (window.mark_delivered(60, at(120), RETENTION), missing(&window)),
            (vec![], vec![])
        );
        assert_eq!(
            (window.mark_delivered(62, at(121), RETENTION), missing(&window)),
            (vec![], vec![61])
        );
    }

    /// Compares a window with two sets: the numbers that were delivered, and those that were given
    /// up.
    fn check_by_sets(seed: u64) {
        let mut rng = StdRng::seed_from_u64(seed);
        let promised = [1, 1, 500, 3000][rng.random_range(0..4)];
        let (mut window, mut now) = (DeliveryWindow::new(1, promised, at(0)), at(0));
        let (mut delivered, mut lost) = (BTreeSet::new(), BTreeSet::new());
        let (mut top, spread) = (rng.random_range(1..3000_u64), rng.random_range(1..1500));
        for step in 0..400 {
            now = now + Duration::from_millis(rng.random_range(0..2000));
            top += rng.random_range(0..4) * rng.random_range(0..4) * rng.random_range(0..9);
            let number = top.saturating_sub(rng.random_range(0..spread)).max(1);
            let mut gaps = window.expire(now, RETENTION);
            if !window.is_settled(number) {
                assert!(delivered.insert(number) && !lost.contains(&number), "{seed}: {number}");
                gaps.extend(window.mark_delivered(number, now, RETENTION));
            }
            for number in gaps.into_iter().flat_map(|(from, to)| from..=to) {
                assert!(lost.insert(number) && !delivered.contains(&number), "{seed}: {number}");
            }
            let is_settled = |number: &u64| window.is_settled(*number);
            assert!(step % 100 != 0 || delivered.iter().chain(&lost).all(is_settled), "{seed}");
        }
        lost.extend(window.close().into_iter().flat_map(|(from, to)| from..=to));
        let highest = *delivered.last().unwrap();
        let known = |number: &u64| delivered.contains(number) || lost.contains(number);
        assert!((window.promised..=highest).all(|number| known(&number)), "{seed}");
    }

    #[test]
    fn no_number_is_delivered_twice_or_both_delivered_and_given_up() {
        (0..rumormill_testkit::quick_or_full(50, 1000)).for_each(check_by_sets);
    }
}

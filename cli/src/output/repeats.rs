//! Counts a message that is repeated, so that it does not fill the terminal or the log.

use std::{mem, time::Duration};

use tokio::time::Instant;

use super::quantity::grouped;

/// A message for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Message {
    pub(super) level: &'static str,
    /// What comes before the text, unless that is printed as JSON.
    pub(super) mark: &'static str,
    pub(super) text: String,
}

/// The last message, and how often it was repeated since it was printed.
pub(super) struct Repeats {
    /// With the time at which it came last.
    last: Option<(Message, Instant)>,
    count: u64,
}

impl Repeats {
    pub(super) const fn new() -> Self {
        Self { last: None, count: 0 }
    }

    /// Returns what to print now, which is nothing if the message repeats the last one.
    pub(super) fn admit(&mut self, message: Message, now: Instant) -> Vec<Message> {
        if let Some((last, at)) = &mut self.last
            && *last == message
            && now.duration_since(*at) < MAX_PAUSE
        {
            *at = now;
            self.count += 1;
            return Vec::new();
        }
        let earlier = self.take();
        self.last = Some((message.clone(), now));
        earlier.into_iter().chain([message]).collect()
    }

    /// Returns the message that stands for the repeats that are not printed yet, if there are any.
    pub(super) fn take(&mut self) -> Option<Message> {
        let (last, _) = self.last.as_ref()?;
        let text = match mem::take(&mut self.count) {
            0 => return None,
            1 => last.text.clone(),
            count => format!("{} ({} more times)", last.text, grouped(count)),
        };
        Some(Message { text, ..*last })
    }
}

/// After a longer pause, the same message is printed again at once.
const MAX_PAUSE: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_message_is_printed_once_and_then_with_its_count() {
        let mut repeats = Repeats::new();
        let start = Instant::now();
        let mut printed = Vec::new();
        for (text, times, second) in [("a", 500, 0), ("b", 2, 0), ("b", 1, 9), ("c", 3, 9)] {
            for _ in 0..times {
                let message = Message { level: "info", mark: "", text: text.into() };
                printed.extend(repeats.admit(message, start + Duration::from_secs(second)));
            }
        }
        printed.extend(repeats.take());
        assert_eq!(repeats.take(), None);
        let texts: Vec<_> = printed.iter().map(|message| &*message.text).collect();
        assert_eq!(texts, ["a", "a (499 more times)", "b", "b", "b", "c", "c (2 more times)"]);
    }
}

//! Losses and delays of messages: `loss=10,delay=50ms`.

use std::{fmt, time::Duration};

use rumormill_transport_api::{Delivery, OptionSpec, Options};
use rumormill_transport_faulty::Faults;
use serde::{Deserialize, Serialize};

/// Losses and delays of messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Chaos {
    /// The percentage of datagrams that are lost. A stream sends lost packets again, so a loss
    /// would only delay it.
    pub(super) loss: u8,
    /// How much later each message arrives.
    pub(super) delay: Duration,
}

impl Chaos {
    /// Parses text such as `loss=10,delay=50ms`.
    ///
    /// Each part is written as an option of an address.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let pairs = text.split(',').map(|pair| pair.split_once('='));
        let pairs: Option<Vec<_>> = pairs.collect();
        let options: Options = pairs.ok_or(HINT)?.into_iter().collect();
        let chaos = options.check(OPTIONS).and_then(|()| {
            let loss = options.number("loss", 0..=MAX_LOSS_PERCENT)?.unwrap_or_default();
            let delay = options.duration("delay")?.unwrap_or_default();
            Ok(Self { loss, delay })
        });
        match chaos {
            Ok(chaos) if chaos.delay <= MAX_DELAY => Ok(chaos),
            Ok(_) => Err(format!("a delay is at most {MAX_DELAY:?}: others would be too slow")),
            Err(error) => Err(format!("{error}; {HINT}")),
        }
    }

    /// Returns the faults of a transport's conns. The seed differs between nodes.
    pub(super) fn faults(self, delivery: Delivery, seed: u64) -> Faults {
        let drop = match delivery {
            // Both ends drop datagrams, so each lets through the square root of what is to arrive.
            Delivery::Datagram => 1.0 - (1.0 - f64::from(self.loss) / 100.0).sqrt(),
            _ => 0.0,
        };
        Faults { seed, drop, delay: self.delay, ..Faults::default() }
    }

    /// Whether there are neither losses nor delays.
    pub(super) fn is_calm(self) -> bool {
        self == Self::default()
    }
}

impl fmt::Display for Chaos {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "loss={},delay={}ms", self.loss, self.delay.as_millis())
    }
}

const HINT: &str = "write loss=PERCENT, delay=TIME or both, as in loss=10,delay=50ms";
const OPTIONS: &[OptionSpec] = &[
    OptionSpec::new("delay", "0ms", "how much later each message arrives"),
    OptionSpec::new("loss", "0", "how many of a hundred datagrams are lost"),
];
/// With more losses all probes of a round can be lost, and live members are reported failed,
/// rightly.
const MAX_LOSS_PERCENT: u8 = 20;
/// The delay counts in both directions, and a probe has to be back within its timeout.
const MAX_DELAY: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_chaos_parses_back() {
        let both = Chaos { loss: 10, delay: Duration::from_millis(50) };
        assert_eq!(Chaos::parse("loss=10,delay=50ms"), Ok(both));
        assert_eq!(Chaos::parse(&both.to_string()), Ok(both));
        assert_eq!(Chaos::parse("loss=5").map(|chaos| chaos.loss), Ok(5));
        for text in ["", "loss", "loss=21", "loss=-1", "delay=5", "delay=1s", "los=1"] {
            assert!(Chaos::parse(text).is_err(), "{text}");
        }
        assert!(Chaos::default().is_calm() && !both.is_calm());
    }

    #[test]
    fn only_datagrams_get_lost() {
        let chaos = Chaos { loss: 19, delay: Duration::from_millis(50) };
        let faults = [Delivery::Datagram, Delivery::Stream].map(|it| chaos.faults(it, 0));
        let [datagrams, streams] = faults.map(|it| it.drop);
        assert!((datagrams - 0.1).abs() < 1e-9, "a tenth at each end");
        assert!(streams <= 0.0);
        assert_eq!(faults.map(|it| it.delay), [chaos.delay; 2]);
    }
}

//! When a connection takes a packet for lost, and how it reacts.

use std::sync::Arc;

use quinn::{TransportConfig, congestion::BbrConfig};
use rumormill_transport_api::{Error, OptionSpec, Options, Result};

/// The algorithm that limits how fast a QUIC connection sends. The two sides may use different ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum CongestionControl {
    /// BBR estimates the bandwidth, and so stays fast on a path that loses packets at random. It
    /// can starve other traffic on a full link, and quinn calls its implementation experimental.
    Bbr,
    /// CUBIC (RFC 8312) slows down whenever a packet is lost.
    #[default]
    Cubic,
}

/// The option that selects the [`CongestionControl`].
pub const CONGESTION: OptionSpec = OptionSpec::new(
    "congestion",
    "cubic",
    "congestion control of this side: cubic, or bbr (experimental)",
);

/// Returns the option [`CONGESTION`], if it is set.
///
/// # Errors
/// [`Error::Option`] if it names no known algorithm.
pub fn congestion_control(options: &Options) -> Result<Option<CongestionControl>> {
    match options.get(CONGESTION.name) {
        None => Ok(None),
        Some("bbr") => Ok(Some(CongestionControl::Bbr)),
        Some("cubic") => Ok(Some(CongestionControl::Cubic)),
        Some(_) => {
            Err(Error::option(CONGESTION.name, "names no known algorithm; write cubic or bbr"))
        }
    }
}

/// Returns quinn's configuration with this algorithm, and with a loss detection that tolerates reordering.
pub fn transport_config(congestion: CongestionControl) -> TransportConfig {
    let mut config = TransportConfig::default();
    config.packet_threshold(PACKET_THRESHOLD).time_threshold(TIME_THRESHOLD);
    if congestion == CongestionControl::Bbr {
        config.congestion_controller_factory(Arc::new(BbrConfig::default()));
    }
    config
}

/// A packet counts as lost once one is acknowledged that was sent this many packets later. quinn's receiver
/// discards packets that are further behind, so a higher value would only delay their retransmission.
const PACKET_THRESHOLD: u32 = 128;
/// An overtaken packet also counts as lost after this many round trips. A higher value tolerates more
/// reordering on short paths, but delays the repair of each real loss.
const TIME_THRESHOLD: f32 = 1.5;

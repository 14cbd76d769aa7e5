//! The results of all rounds, as text and as JSON.

use crate::{
    case::{Case, Rival, Transport, Work},
    peer::print_line,
    run::{Sample, median},
};

/// The rounds of one case, with a sample for each rival in each round.
pub(crate) struct Rounds {
    case: Case,
    samples: Vec<(Rival, Sample)>,
}

impl Rounds {
    pub(crate) fn of(case: Case) -> Self {
        Self { case, samples: Vec::new() }
    }

    pub(crate) fn add(&mut self, rival: Rival, sample: Sample) {
        self.samples.push((rival, sample));
    }

    pub(crate) fn print(&self) {
        self.rivals().for_each(|rival| print_line(&self.line(rival)));
    }

    pub(crate) fn print_json(&self) {
        self.rivals().for_each(|rival| print_line(&self.json(rival)));
    }

    fn rivals(&self) -> impl Iterator<Item = Rival> {
        self.case.rivals().filter(|&rival| self.of_rival(rival).next().is_some())
    }

    fn line(&self, rival: Rival) -> String {
        let (rate, cpu) = (self.median(rival, |s| s.rate), self.median(rival, |s| s.cpu));
        let figures = match self.case.work {
            Work::Stream(size) => format!(
                "{:>12} /s {:>7.0} MB/s {:>8}",
                grouped(rate),
                rate * size as f64 / 1e6,
                self.lost(rival)
            ),
            Work::Handshakes => format!("{:>12} /s {:>12} {:>8}", grouped(rate), "", ""),
            _ => {
                format!("{:>12.1} µs {:>12} {:>8}", 1e6 / rate, "", "")
            }
        };
        let name = format!("{} {}", self.case, self.rival_name(rival));
        let ratios = format!(
            "{:>7} {:>7}",
            self.relative(rival, self.case.first()),
            self.second(rival).map_or_else(|| "-".into(), |second| self.relative(rival, second))
        );
        format!("{name:<40} {figures} {cpu:>9.0} ns {ratios}")
    }

    /// Returns the rival of the last column: for an endpoint, the one without signatures, or the
    /// one that signs datagrams without an endpoint.
    fn second(&self, rival: Rival) -> Option<Rival> {
        match (rival.is_endpoint(), self.case.transport, self.case.work) {
            (true, Transport::Udp, Work::Stream(_)) => Some(Rival::Proof),
            (true, ..) => Some(Rival::Ours),
            _ if rival == Rival::Sealed => Some(Rival::Ours),
            (false, ..) => self.case.second(),
        }
    }

    fn json(&self, rival: Rival) -> String {
        let ratio =
            |other| self.ratio(rival, other).map_or_else(|| "null".into(), |r| format!("{r:.3}"));
        format!(
            "{{\"case\":\"{}\",\"rival\":\"{}\",\"per_second\":{:.1},\"bytes\":{},\
             \"cpu_ns\":{:.1},\"lost\":{:.4},\"rate_vs_bare\":{},\"rate_vs_buffered\":{},\"rate_vs_codec\":{},\
             \"rate_vs_offload\":{},\"rate_vs_ours\":{},\"rate_vs_proof\":{},\"rate_vs_sealed\":{},\"rounds\":{}}}",
            self.case,
            rival.name(),
            self.median(rival, |s| s.rate),
            self.case.size(),
            self.median(rival, |s| s.cpu),
            self.median(rival, |s| s.lost),
            ratio(Rival::Bare),
            ratio(Rival::Buffered),
            ratio(Rival::Codec),
            ratio(Rival::Offload),
            ratio(Rival::Ours),
            ratio(Rival::Proof),
            ratio(Rival::Sealed),
            self.of_rival(rival).count(),
        )
    }

    /// Returns the name of a rival, which depends on the case.
    fn rival_name(&self, rival: Rival) -> &'static str {
        match (rival, self.case.transport, self.case.work) {
            (Rival::Ours, ..) => "rumormill",
            (Rival::Buffered, ..) => "tokio, buffered by hand",
            (Rival::Codec, ..) => "LengthDelimitedCodec",
            (Rival::Endpoint, ..) => "rumormill, endpoint",
            (Rival::Offload, ..) => "raw GSO loop",
            (Rival::Proof, ..) => "sign and verify, bare",
            (Rival::Sealed, ..) => "rumormill + AES-128-GCM",
            (Rival::Signed, ..) => "rumormill, signed",
            (Rival::Single, ..) => "rumormill, each signed",
            (Rival::Bare, Transport::Udp, _) => "a call per datagram",
            (Rival::Bare, Transport::Tls, _) => "bare tokio-rustls",
            (Rival::Bare, Transport::Quic, _) => "bare quinn",
            (Rival::Bare, Transport::Ws, _) => "tokio-tungstenite",
            (Rival::Bare, Transport::Wt, _) => "wtransport",
            (Rival::Bare, Transport::Dtls, _) => "bare dimpl",
            (Rival::Bare, _, Work::Stream(_)) => "raw, large writes",
            (Rival::Bare, ..) => "bare tokio",
        }
    }

    fn lost(&self, rival: Rival) -> String {
        match self.case.transport {
            Transport::Udp | Transport::Dtls => {
                format!("{:.0}% lost", 100.0 * self.median(rival, |s| s.lost))
            }
            _ => String::new(),
        }
    }

    /// Formats how many times faster or, where the result is a time, slower than `other` it is.
    fn relative(&self, rival: Rival, other: Rival) -> String {
        match (self.ratio(rival, other), self.case.work) {
            (Some(ratio), _) if rival == other || ratio.is_nan() => "1".into(),
            (Some(ratio), work) if work.is_timed() => format!("{:.2}", 1.0 / ratio),
            (Some(ratio), _) => format!("{ratio:.2}"),
            (None, _) => "-".into(),
        }
    }

    /// Returns the median of the ratios in each round, because both rivals ran under the same load
    /// in a round.
    fn ratio(&self, rival: Rival, other: Rival) -> Option<f64> {
        let pairs = self.of_rival(rival).zip(self.of_rival(other));
        let mut ratios = pairs.map(|(this, other)| this.rate / other.rate).peekable();
        ratios.peek().is_some().then(|| median(ratios))
    }

    fn median(&self, rival: Rival, figure: impl Fn(&Sample) -> f64) -> f64 {
        median(self.of_rival(rival).map(figure))
    }

    fn of_rival(&self, rival: Rival) -> impl Iterator<Item = &Sample> {
        self.samples.iter().filter(move |(other, _)| *other == rival).map(|(_, sample)| sample)
    }
}

pub(crate) fn print_head() {
    print_line(&format!(
        "{:<40} {:>15} {:>12} {:>8} {:>12} {:>7} {:>7}",
        "case", "messages", "", "", "CPU each", "÷ bare", "÷ 2nd"
    ));
}

/// Formats `12345678` as `12 345 678`.
fn grouped(number: f64) -> String {
    let digits = format!("{number:.0}");
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if 0 < at && (digits.len() - at).is_multiple_of(3) {
            text.push(' ');
        }
        text.push(digit);
    }
    text
}

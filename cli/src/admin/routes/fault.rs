//! A fault that `ping --all` reports, and its sentence.

use std::{fmt, net::IpAddr};

use rumormill_host::json::Member;
use rumormill_transport_api::{Addr, HostPort};
use serde::Serialize;

use super::survey::Survey;
use crate::admin::member_names::{enumerate, label};

/// A fault of the routes from some members to others, which are given by their ids.
#[derive(Debug, Serialize)]
pub(super) struct Fault {
    pub(super) kind: Kind,
    pub(super) from: Vec<String>,
    pub(super) to: Vec<String>,
    pub(super) transports: Vec<String>,
    /// The member at which the cause is, if the routes of several others show that.
    pub(super) at: Option<String>,
    /// The fault and its remedy, with the names of the members. It is not escaped.
    pub(super) text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    NotJoined,
    NoConnection,
    Relayed,
    Unreachable,
    LargeMessages,
    PacketLoss,
    Unanswered,
    Failed,
}

/// What the sentence of a fault says beside its kind.
#[derive(Clone, Debug)]
pub(super) enum Detail {
    None,
    /// The share of datagrams that were lost.
    Loss(f64),
    /// Why a dial has failed.
    Reason(String),
}

impl Detail {
    /// Reads a loss as members report it, such as `12 %`.
    pub(super) fn of_loss(text: &str) -> Self {
        let percent = text.trim_end_matches([' ', '%']).parse::<f64>();
        percent.map_or_else(|_| Self::Reason(text.into()), |percent| Self::Loss(percent / 100.0))
    }

    /// Whether a dial has failed because of a certificate. Members report reasons only as text.
    pub(super) fn is_of_certificate(&self) -> bool {
        matches!(self, Self::Reason(reason) if reason.contains("certificate"))
    }

    /// Returns the higher of two losses, or of two reasons the one that says more.
    pub(super) fn higher<'a>(&'a self, other: &'a Self) -> &'a Self {
        let is_higher = match (self, other) {
            (Self::Loss(one), Self::Loss(other)) => one > other,
            (Self::Reason(one), Self::Reason(other)) => (one.len(), one) > (other.len(), other),
            (Self::Loss(_), _) | (_, Self::None) => true,
            _ => false,
        };
        if is_higher { self } else { other }
    }
}

impl fmt::Display for Detail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => Ok(()),
            Self::Loss(loss) => write!(f, "{:.0} %", loss * 100.0),
            Self::Reason(reason) => f.write_str(reason),
        }
    }
}

impl Fault {
    /// Returns a fault that still lacks its text.
    pub(super) fn new(kind: Kind, from: &[&str], to: &[&str], transports: &[&str]) -> Self {
        let [from, to, transports] =
            [from, to, transports].map(|texts| texts.iter().map(|text| (*text).into()).collect());
        Self { kind, from, to, transports, at: None, text: String::new() }
    }

    /// Adds the text of a fault of routes. The member that is dialled has open conns from `sources`.
    pub(super) fn described(self, survey: &Survey, detail: &Detail, sources: &[&str]) -> Self {
        let from = names_of(survey, &self.from);
        let to = names_of(survey, &self.to);
        let at = self.at.as_ref().map(|at| names_of(survey, std::slice::from_ref(at)));
        let over = match &self.transports[..] {
            [] => String::new(),
            transports => format!(" over {}", transports.join(" or ")),
        };
        let remedy = match &self.to[..] {
            _ if detail.is_of_certificate() => Some("check the certificates of both".into()),
            [only] => survey.member(only).and_then(|member| remedy(member, sources)),
            _ => None,
        };
        let large =
            format!("large messages are lost on the way from {from} to {to}{over}, or back");
        let loss = format!("the packet loss from {from} to {to} and back is up to {detail}{over}");
        let firewalls = "check the firewalls between them";
        let text = match (self.kind, at) {
            (Kind::NoConnection, Some(_)) => {
                let share = match survey.members.len() {
                    all if self.from.len() < all => {
                        format!(", as far as {} of {all} have tried", self.from.len())
                    }
                    _ => String::new(),
                };
                let remedy = remedy.as_deref().unwrap_or("check its firewall");
                format!("no member reaches {to}{over} ({detail}){share}; {remedy}")
            }
            (Kind::NoConnection, None) => {
                let remedy = remedy.as_deref().unwrap_or("check the address and the firewalls");
                format!("{from} cannot reach {to}{over} ({detail}); {remedy}")
            }
            (Kind::LargeMessages, Some(at)) => format!(
                "{large}; each tested route of {at} loses them, so check the MTU at {at}, and let ICMP pass"
            ),
            (Kind::LargeMessages, None) => {
                format!("{large}; check the MTU of the path, and let ICMP pass")
            }
            (Kind::PacketLoss, Some(at)) => {
                format!(
                    "{loss}; each tested route of {at} loses packets, so check the link of {at}"
                )
            }
            (Kind::PacketLoss, None) => format!("{loss}; check the links between them"),
            (Kind::Relayed, _) => {
                format!("{from} can reach {to} only through a relay; {firewalls}")
            }
            (Kind::Unreachable | Kind::NotJoined | Kind::Unanswered | Kind::Failed, _) => {
                format!("{from} cannot reach {to} at all; {firewalls}")
            }
        };
        Self { text, ..self }
    }
}

pub(super) fn names<'a>(members: impl IntoIterator<Item = &'a Member>) -> String {
    enumerate(members.into_iter().map(|member| label(&member.name, &member.node)))
}

pub(super) fn names_of(survey: &Survey, ids: &[String]) -> String {
    names(survey.all().filter(|member| ids.contains(&member.node)))
}

/// Returns what to do about a member that others fail to dial, if it has open conns from `sources`.
fn remedy(member: &Member, sources: &[&str]) -> Option<String> {
    let sources: Vec<_> = sources.iter().copied().filter_map(ip).collect();
    let first = sources.first()?;
    let advertised = member.advertised.as_ref().unwrap_or(&member.addresses);
    let is_advertised = |address: &String| ip(address).is_some_and(|ip| sources.contains(&ip));
    let is_name = |address: &String| matches!(host_port(address), Some(HostPort::Name { .. }));
    Some(if advertised.iter().any(is_name) {
        format!("it connects from {first}, so check its firewall, and the name in its advertise")
    } else if advertised.iter().any(is_advertised) {
        "an open connection still works, so check that its firewall accepts inbound connections"
            .into()
    } else {
        format!("it connects from {first}, which it does not advertise, so check its advertise")
    })
}

fn ip(address: &str) -> Option<IpAddr> {
    match host_port(address)? {
        HostPort::Socket(socket) => Some(socket.ip()),
        _ => None,
    }
}

fn host_port(address: &str) -> Option<HostPort> {
    HostPort::parse(&address.parse::<Addr>().ok()?).ok()
}

//! What a reply of a name server says of targets and their addresses.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use rumormill_discovery::{Candidate, Error, Template};
use simple_dns::{Name, Packet, RCODE, rdata::RData};

/// The SRV records of a reply, and its addresses by host name. Names are in lower case.
#[derive(Debug, Default)]
pub struct Reply {
    pub(super) targets: BTreeSet<(String, u16)>,
    pub(super) ips: BTreeMap<String, Vec<IpAddr>>,
}

impl Reply {
    /// Parses a DNS message. A name that does not exist has an empty reply.
    ///
    /// # Errors
    /// If the message is malformed or reports a failure. The text continues a sentence that begins with
    /// the server, as in "has sent a malformed reply".
    pub fn parse(message: &[u8]) -> Result<Self, String> {
        let packet = Packet::parse(message).map_err(|_| "has sent a malformed reply")?;
        if !matches!(packet.rcode(), RCODE::NoError | RCODE::NameError) {
            return Err(format!("has replied with {:?}", packet.rcode()));
        }
        let mut reply = Self::default();
        for record in &packet.answers {
            // The target "." means that there is no such service.
            if let RData::SRV(srv) = &record.rdata
                && !srv.target.get_labels().is_empty()
            {
                reply.targets.insert((text(&srv.target), srv.port));
            }
        }
        for record in packet.answers.iter().chain(&packet.additional_records) {
            let ip: IpAddr = match &record.rdata {
                RData::A(a) => Ipv4Addr::from(a.address).into(),
                RData::AAAA(aaaa) => Ipv6Addr::from(aaaa.address).into(),
                _ => continue,
            };
            let ips = reply.ips.entry(text(&record.name)).or_default();
            ips.extend((ips.len() < MAX_IPS).then_some(ip));
        }
        Ok(reply)
    }

    /// Returns a candidate for each address of a target, and for each target that has none.
    ///
    /// # Errors
    /// [`Error::Partial`] if a target has no valid host name or port.
    pub fn candidates(&self, template: &Template) -> Result<Vec<Candidate>, Error> {
        let mut found = Vec::new();
        let mut problem = None;
        for (target, port) in &self.targets {
            let hosts = match self.ips.get(target) {
                Some(ips) => ips.iter().map(ToString::to_string).collect(),
                // With the dot, no search domain is appended (RFC 2782).
                None => vec![format!("{target}.")],
            };
            for host in hosts {
                match template.candidate(&host, Some(*port)) {
                    Ok(candidate) => found.push(candidate),
                    Err(error) => problem = Some(format!("fix or remove an SRV record: {error}")),
                }
            }
        }
        match problem {
            Some(problem) => Err(Error::partial(found, problem)),
            None => Ok(found),
        }
    }

    /// Returns the targets without an address.
    pub(super) fn unresolved(&self) -> Vec<String> {
        let mut names: Vec<_> = self.targets.iter().map(|(name, _)| name.clone()).collect();
        names.dedup();
        names.retain(|name| !self.ips.contains_key(name));
        names
    }

    /// Returns all addresses, including those of aliases.
    pub(super) fn into_ips(self) -> Vec<IpAddr> {
        self.ips.into_values().flatten().take(MAX_IPS).collect()
    }
}

fn text(name: &Name<'_>) -> String {
    let labels: Vec<_> = name.as_bytes().map(String::from_utf8_lossy).collect();
    labels.join(".").to_ascii_lowercase()
}

/// The addresses of one target. Further ones are ignored.
const MAX_IPS: usize = 16;

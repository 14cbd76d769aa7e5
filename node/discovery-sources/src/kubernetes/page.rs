//! One page of a list of pods or of EndpointSlices, with the fields that discovery needs.

use rumormill_discovery::{Candidate, Error, Template, excerpt};
use rumormill_transport_api::{Addr, HostPort};
use serde::Deserialize;

/// A page of a list.
#[derive(Debug, Deserialize)]
pub struct Page {
    metadata: ListMetadata,
    items: Option<Vec<Item>>,
}

#[derive(Debug, Deserialize)]
struct ListMetadata {
    #[serde(rename = "continue")]
    next: Option<String>,
}

/// A pod or a slice. Each has only its own fields.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Item {
    metadata: Metadata,
    spec: PodSpec,
    status: PodStatus,
    endpoints: Option<Vec<Endpoint>>,
    ports: Option<Vec<Port>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    name: String,
    deletion_timestamp: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodSpec {
    containers: Vec<Container>,
    init_containers: Option<Vec<Container>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Container {
    restart_policy: Option<String>,
    ports: Option<Vec<Port>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct PodStatus {
    phase: String,
    #[serde(rename = "podIP")]
    ip: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Endpoint {
    addresses: Vec<String>,
    conditions: Conditions,
}

#[derive(Debug, Default, Deserialize)]
struct Conditions {
    terminating: Option<bool>,
}

#[derive(Debug, Deserialize)]
struct Port {
    name: Option<String>,
    #[serde(alias = "containerPort")]
    port: Option<u16>,
}

impl Page {
    /// Parses the body of a response.
    ///
    /// # Errors
    /// [`Error::Failed`] if it is no list.
    pub fn parse(body: &[u8]) -> Result<Self, Error> {
        serde_json::from_slice(body).map_err(|error| {
            let error = excerpt(&error.to_string());
            Error::failed(format!("the reply is no list of Kubernetes ({error}); check the server"))
        })
    }

    /// Returns the candidates at the port with this name, or else at that of `template`. With `detects_tls`,
    /// a port that is named `tls` is dialled by that transport instead of tcp.
    pub fn candidates(
        &self,
        template: &Template,
        port_name: Option<&str>,
        detects_tls: bool,
    ) -> impl Iterator<Item = Result<Candidate, Error>> {
        self.items.iter().flatten().flat_map(move |item| {
            let port = port_name.map(|name| item.port(name)).transpose();
            let tls_port = detects_tls.then(|| item.port("tls").ok()).flatten();
            item.hosts().map(move |host| {
                let candidate = template.candidate(host, port.clone()?)?;
                let over_tls = tls_port.and_then(|port| over_tls(&candidate.addr, port));
                Ok(over_tls.map_or(candidate, Candidate::new))
            })
        })
    }

    /// Returns the token of the next page.
    pub(super) fn next(self) -> Option<String> {
        self.metadata.next.filter(|token| !token.is_empty())
    }
}

impl Item {
    /// Returns the hosts that are not ending. Those that are not ready count, since a node becomes ready
    /// by joining.
    fn hosts(&self) -> impl Iterator<Item = &String> {
        let has_ended = matches!(&*self.status.phase, "Succeeded" | "Failed");
        let is_running = !has_ended && self.metadata.deletion_timestamp.is_none();
        let of_pod = self.status.ip.iter().filter(move |ip| is_running && !ip.is_empty());
        let endpoints = self.endpoints.iter().flatten();
        let running = endpoints.filter(|endpoint| endpoint.conditions.terminating != Some(true));
        of_pod.chain(running.filter_map(|endpoint| endpoint.addresses.first()))
    }

    fn port(&self, name: &str) -> Result<u16, Error> {
        // Any other init container has ended before the pod runs.
        let is_sidecar =
            |container: &&Container| container.restart_policy.as_deref() == Some("Always");
        let sidecars = self.spec.init_containers.iter().flatten().filter(is_sidecar);
        let of_containers =
            self.spec.containers.iter().chain(sidecars).map(|container| &container.ports);
        let mut ports = of_containers.chain([&self.ports]).flatten().flatten();
        let named = ports.find(|port| port.name.as_deref() == Some(name));
        named.and_then(|port| port.port).ok_or_else(|| {
            let item = excerpt(&self.metadata.name);
            Error::failed(format!(
                "{item} has no port '{name}'; declare it, or fix the option port"
            ))
        })
    }
}

/// Returns the address for tls, if `addr` is one for tcp at `tls_port`.
fn over_tls(addr: &Addr, tls_port: u16) -> Option<Addr> {
    if addr.scheme() != "tcp" || HostPort::parse(addr).ok()?.port() != tls_port {
        return None;
    }
    Addr::new("tls", addr.rest()).ok()
}

/// Returns the start of the message in the body of an error.
pub(super) fn message(body: &[u8]) -> String {
    #[derive(Deserialize)]
    struct Status {
        message: String,
    }
    match serde_json::from_slice(body) {
        Ok(Status { message }) => excerpt(&message),
        Err(_) => excerpt(&String::from_utf8_lossy(body)),
    }
}

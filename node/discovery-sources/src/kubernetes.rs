//! `kubernetes://app=orders` and `kubernetes://?service=orders`: the pods that have a label, or the
//! endpoints of a service.
//!
//! The source lists when the node asks. A watch from each node would load the API server for nothing.

mod client;
mod page;

use std::path::{Path, PathBuf};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use rumormill_discovery::{
    AnySource, Candidate, Context, Error, Factory, MAX_CANDIDATES, OptionSpec, SCHEME, Source,
    Template, excerpt, submit,
};
use rumormill_primitives::sync::Mutex;
use tokio::time::Instant;

use self::client::{Client, Response, Server, read_account_file};
pub use self::page::Page;

/// The factory of the source `kubernetes`.
pub const FACTORY: Factory = Factory::new("kubernetes", crate::PROVIDER, build).with_options(&[
    OptionSpec::new(
        "account",
        ACCOUNT,
        "The directory of the service account, with the files token, ca.crt and namespace.",
    ),
    OptionSpec::new("namespace", "that of the service account", "The namespace of the pods."),
    OptionSpec::new(
        "port",
        "that at which this node listens, or 7946",
        "The port at which a pod is dialled, by number or by name.",
    ),
    SCHEME,
    OptionSpec::new(
        "server",
        "that of KUBERNETES_SERVICE_HOST",
        "The URL of the API server. http:// is for `kubectl proxy`, and sends no token.",
    ),
    OptionSpec::new("service", "none", "The service whose endpoints are listed instead of pods."),
]);
submit! { FACTORY }

struct Kubernetes {
    resource: &'static Resource,
    selector: String,
    namespace: Option<String>,
    server: Option<Server>,
    account: PathBuf,
    port_name: Option<String>,
    template: Template,
    /// Whether the name of a port may choose the transport, since the option `scheme` does not.
    detects_tls: bool,
    /// The last refusal that had `Retry-After`, and until when it is repeated instead of a request.
    back_off: Mutex<Option<(Error, Instant)>>,
}

/// A kind of object that can be listed.
struct Resource {
    api: &'static str,
    group: &'static str,
    name: &'static str,
}

fn build(context: &Context) -> Result<AnySource, Error> {
    let options = context.options();
    let (resource, selector) = match (context.rest(), name_option(context, "service")?) {
        ("", Some(service)) => (&SLICES, format!("kubernetes.io/service-name={service}")),
        (selector, None) if !selector.is_empty() => (&PODS, selector.into()),
        _ => {
            let problem = "write either kubernetes://LABEL=VALUE or kubernetes://?service=NAME";
            return Err(Error::config(problem));
        }
    };
    let is_named = options.get("port").is_some_and(|port| port.contains(char::is_alphabetic));
    let (port_name, template) = if is_named {
        (
            name_option(context, "port")?,
            Template::new(options.get("scheme"), None, &context.listen)?,
        )
    } else {
        (None, context.template()?)
    };
    Ok(AnySource::new(Kubernetes {
        resource,
        selector,
        namespace: name_option(context, "namespace")?,
        server: options.get("server").map(Server::parse).transpose()?,
        account: options.get("account").unwrap_or(ACCOUNT).into(),
        port_name,
        template,
        detects_tls: options.get("scheme").is_none(),
        back_off: Mutex::new(None),
    }))
}

/// Returns an option that names an object.
fn name_option(context: &Context, key: &str) -> Result<Option<String>, Error> {
    let is_valid = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    match context.options().get(key) {
        Some(name) if name.is_empty() || !name.chars().all(is_valid) => {
            Err(Error::config(format!(
                "option '{key}' is '{}'; write a name of lower-case letters, digits and '-'",
                excerpt(name)
            )))
        }
        name => Ok(name.map(String::from)),
    }
}

impl Source for Kubernetes {
    async fn candidates(&self) -> Result<Vec<Candidate>, Error> {
        let back_off = self.back_off.lock().clone();
        if let Some((refusal, _)) = back_off.filter(|(_, until)| Instant::now() < *until) {
            return Err(refusal);
        }
        let server = self.server.clone().map_or_else(Server::of_environment, Ok)?;
        let namespace = match &self.namespace {
            Some(namespace) => namespace.clone(),
            None => own_namespace(&self.account).await?,
        };
        let client = Client::new(server, &self.account).await?;
        let mut found = Vec::new();
        match self.list(&client, &namespace, &mut found).await {
            Ok(()) => Ok(found),
            Err(error) if found.is_empty() => Err(error),
            Err(error) => Err(Error::partial(found, error.to_string())),
        }
    }
}

impl Kubernetes {
    /// Adds the candidates of all pages to `found`.
    async fn list(
        &self,
        client: &Client,
        namespace: &str,
        found: &mut Vec<Candidate>,
    ) -> Result<(), Error> {
        let mut next = String::new();
        let mut problem = None;
        for _ in 0..MAX_PAGES {
            let Response { status, retry_after, body } =
                client.get(&self.path(namespace, &next)).await?;
            if status != 200 {
                let refusal = self.refusal(status, &body, namespace);
                let until = retry_after.map(|delay| Instant::now() + delay);
                *self.back_off.lock() = until.map(|until| (refusal.clone(), until));
                return Err(refusal);
            }
            let page = Page::parse(&body)?;
            let port_name = self.port_name.as_deref();
            for candidate in page.candidates(&self.template, port_name, self.detects_tls) {
                match candidate {
                    Ok(candidate) if found.len() < MAX_CANDIDATES => found.push(candidate),
                    Ok(_) => return Err(Error::failed(TOO_MANY)),
                    Err(error) => problem = Some(error),
                }
            }
            match page.next() {
                Some(token) => next = token,
                None => return problem.map_or(Ok(()), Err),
            }
        }
        Err(Error::failed(TOO_MANY))
    }

    fn path(&self, namespace: &str, next: &str) -> String {
        let encode = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
        let Resource { api, name, .. } = self.resource;
        let selector = encode(&self.selector);
        let namespace = encode(namespace).to_string().replace("%2D", "-");
        let next =
            if next.is_empty() { String::new() } else { format!("&continue={}", encode(next)) };
        format!(
            "{api}/namespaces/{namespace}/{name}?labelSelector={selector}&limit={PAGE_ITEMS}{next}"
        )
    }

    fn refusal(&self, status: u16, body: &[u8], namespace: &str) -> Error {
        let Resource { group, name, .. } = self.resource;
        let namespace = excerpt(namespace);
        Error::failed(match status {
            401 => format!(
                "the API server refuses the token in {} (401); mount a current one",
                self.account.display()
            ),
            403 => format!(
                "the service account may not list {name} (403); bind it to a role in the namespace \
                 {namespace} with the rule {{apiGroups: [\"{group}\"], resources: [\"{name}\"], \
                 verbs: [\"list\"]}}"
            ),
            429 | 503 => format!(
                "the API server is overloaded ({status}), '{}'; if this lasts, raise the option interval",
                page::message(body)
            ),
            _ => format!(
                "the API server has replied with {status}, '{}'; check the selector and the server",
                page::message(body)
            ),
        })
    }
}

async fn own_namespace(account: &Path) -> Result<String, Error> {
    Ok(read_account_file(account, "namespace").await?.trim().into())
}

const PODS: Resource = Resource { api: "/api/v1", group: "", name: "pods" };
const SLICES: Resource = Resource {
    api: "/apis/discovery.k8s.io/v1",
    group: "discovery.k8s.io",
    name: "endpointslices",
};
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const PAGE_ITEMS: usize = 100;
/// The pages of one list. Further ones are not fetched, and the answer is partial.
const MAX_PAGES: usize = 200;
const TOO_MANY: &str = "the list is too long; select fewer pods";

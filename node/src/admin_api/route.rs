//! The routing table: finds the route of a request by its method, path and query.

use std::{borrow::Cow, collections::BTreeMap, time::Duration};

use hyper::Method;
use percent_encoding::percent_decode_str;
use rumormill_transport_api::{Addr, Options, excerpt};

/// What a request asks for, with its parameters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Broadcast,
    #[cfg(feature = "broker")]
    Brokers,
    Call {
        to: String,
        protocol: String,
        deadline: Duration,
    },
    #[cfg(feature = "broker")]
    Conns,
    /// The last events, as many as `history` says, and those to come, each with at most so many
    /// bytes of its payload.
    Events {
        history: usize,
        max_payload: usize,
    },
    Forget {
        node: String,
    },
    Health,
    Invite(Duration),
    Join(Addr),
    Leave,
    Members,
    Metrics,
    Node,
    Process,
    /// Publishes on a topic of the cluster.
    Publish {
        topic: String,
    },
    Ready,
    Reload {
        is_dry_run: bool,
    },
    Remove {
        node: String,
    },
    Request {
        to: String,
        deadline: Duration,
    },
    Send {
        to: String,
    },
    Status,
    Tags,
    /// The messages of a topic of the cluster.
    TopicEvents {
        topic: String,
        max_payload: usize,
    },
    #[cfg(feature = "broker")]
    Topics,
}

/// Why a request has no route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RouteError {
    /// The path takes only these methods.
    Method(&'static str),
    /// No such path. The text lists all.
    Path(String),
    /// The path does not take this query.
    Query(String),
}

/// A path, its method, an example of its query, and the function that makes the route.
type Row = (&'static str, &'static str, &'static str, fn(&mut Query<'_>) -> Result<Route, String>);

/// The parameters of a query. Reading one removes it.
struct Query<'a>(BTreeMap<Cow<'a, str>, String>);

const ROUTES: &[Row] = &[
    ("/healthz", "GET", "", |_| Ok(Route::Health)),
    ("/readyz", "GET", "", |_| Ok(Route::Ready)),
    ("/node", "GET", "", |_| Ok(Route::Node)),
    ("/members", "GET", "", |_| Ok(Route::Members)),
    ("/status", "GET", "", |_| Ok(Route::Status)),
    ("/metrics", "GET", "", |_| Ok(Route::Metrics)),
    ("/process", "GET", "", |_| Ok(Route::Process)),
    #[cfg(feature = "broker")]
    ("/topics", "GET", "", |_| Ok(Route::Topics)),
    #[cfg(feature = "broker")]
    ("/conns", "GET", "", |_| Ok(Route::Conns)),
    #[cfg(feature = "broker")]
    ("/brokers", "GET", "", |_| Ok(Route::Brokers)),
    ("/events", "GET", "?history=0", |query| {
        let history = query.number("history", 0)?;
        let max_payload = query.number("max_payload", usize::MAX)?;
        match query.0.remove("topic") {
            None => Ok(Route::Events { history, max_payload }),
            Some(_) if history > 0 => Err("a topic keeps no history; leave history out".into()),
            Some(topic) => Ok(Route::TopicEvents { topic, max_payload }),
        }
    }),
    ("/broadcast", "POST", "", |query| {
        Ok(query.0.remove("topic").map_or(Route::Broadcast, |topic| Route::Publish { topic }))
    }),
    ("/send", "POST", "?to=NODE", |query| Ok(Route::Send { to: query.required("to")? })),
    ("/request", "POST", "?to=NODE&deadline=5s", |query| {
        Ok(Route::Request { to: query.required("to")?, deadline: query.deadline()? })
    }),
    ("/call", "POST", "?to=NODE&protocol=NAME&deadline=5s", |query| {
        let (to, protocol) = (query.required("to")?, query.required("protocol")?);
        Ok(Route::Call { to, protocol, deadline: query.deadline()? })
    }),
    ("/join", "POST", "?addr=ADDR", |query| {
        let addr = query.required("addr")?;
        addr.parse().map(Route::Join).map_err(|error| format!("addr: {error}"))
    }),
    ("/forget", "POST", "?node=NODE", |query| Ok(Route::Forget { node: query.required("node")? })),
    ("/tags", "POST", "", |_| Ok(Route::Tags)),
    ("/invite", "POST", "?seconds=3600", |query| match query.number("seconds", 3600)? as u64 {
        seconds @ 1..=2_592_000 => Ok(Route::Invite(Duration::from_secs(seconds))),
        _ => Err("an invitation is valid for 1 second to 30 days".into()),
    }),
    ("/remove", "POST", "?node=NODE", |query| Ok(Route::Remove { node: query.required("node")? })),
    ("/leave", "POST", "", |_| Ok(Route::Leave)),
    ("/reload", "POST", "?dry_run=true", |query| {
        Ok(Route::Reload { is_dry_run: query.boolean("dry_run")? })
    }),
];

/// Returns the route of a request.
pub(super) fn route(method: &Method, path: &str, query: &str) -> Result<Route, RouteError> {
    let row = ROUTES.iter().find(|row| row.0 == path);
    let Some((_, allowed, _, make)) = row else { return Err(RouteError::Path(no_such_path())) };
    let is_allowed = method == allowed || (method == Method::HEAD && *allowed == "GET");
    if !is_allowed {
        return Err(RouteError::Method(if *allowed == "GET" { "GET, HEAD" } else { allowed }));
    }
    let mut query = Query::parse(query).map_err(RouteError::Query)?;
    let route = make(&mut query).map_err(RouteError::Query)?;
    query.finish().map_err(RouteError::Query)?;
    Ok(route)
}

/// Whether a path needs no token, since it reveals only that the process runs and is ready.
pub(super) fn is_open(path: &str) -> bool {
    matches!(path, "/healthz" | "/readyz")
}

fn no_such_path() -> String {
    let rows = ROUTES.iter().map(|(path, method, query, _)| format!("{method} {path}{query}"));
    format!("no such path; there are {}", rows.collect::<Vec<_>>().join(", "))
}

impl<'a> Query<'a> {
    fn parse(text: &'a str) -> Result<Self, String> {
        let mut pairs = BTreeMap::new();
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let value = percent_decode_str(value).decode_utf8();
            let value = value.map_err(|_| format!("{} is not UTF-8", excerpt(name)))?;
            if pairs.insert(name.into(), value.into_owned()).is_some() {
                return Err(format!("{} is given twice", excerpt(name)));
            }
        }
        Ok(Self(pairs))
    }

    fn required(&mut self, name: &str) -> Result<String, String> {
        let value = self.0.remove(name).filter(|value| !value.is_empty());
        value.ok_or_else(|| format!("{name} is missing; write ?{name}=…"))
    }

    fn boolean(&mut self, name: &str) -> Result<bool, String> {
        match self.0.remove(name).as_deref() {
            None | Some("false") => Ok(false),
            Some("true" | "") => Ok(true),
            Some(_) => Err(format!("{name} is true or false")),
        }
    }

    fn number(&mut self, name: &str, default: usize) -> Result<usize, String> {
        let Some(text) = self.0.remove(name) else { return Ok(default) };
        text.parse().map_err(|_| format!("{name} is a whole number, such as 100"))
    }

    /// How long to wait for the reply.
    fn deadline(&mut self) -> Result<Duration, String> {
        let Some(text) = self.0.remove(DEADLINE_NAME) else { return Ok(DEFAULT_DEADLINE) };
        let options: Options = [(DEADLINE_NAME, &*text)].into_iter().collect();
        let deadline = options.duration(DEADLINE_NAME).ok().flatten();
        let deadline = deadline.filter(|deadline| (MIN_DEADLINE..=MAX_DEADLINE).contains(deadline));
        deadline.ok_or_else(|| "deadline is a duration such as 500ms, 5s or 2m, up to 10m".into())
    }

    /// Refuses parameters that were not read.
    fn finish(self) -> Result<(), String> {
        let unknown = self.0.into_keys().next();
        unknown.map_or(Ok(()), |name| Err(format!("'{}' is not known here", excerpt(&name))))
    }
}

const DEADLINE_NAME: &str = "deadline";
const DEFAULT_DEADLINE: Duration = Duration::from_secs(5);
const MIN_DEADLINE: Duration = Duration::from_millis(1);
const MAX_DEADLINE: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use super::*;

    fn get(path: &str) -> Result<Route, RouteError> {
        route(&Method::GET, path, "")
    }

    fn post(path: &str, query: &str) -> Result<Route, RouteError> {
        route(&Method::POST, path, query)
    }

    #[test]
    fn a_path_has_its_method() {
        assert_eq!(get("/members"), Ok(Route::Members));
        assert_eq!(route(&Method::HEAD, "/healthz", ""), Ok(Route::Health));
        assert_eq!(post("/broadcast", ""), Ok(Route::Broadcast));
        let all = |history| Ok(Route::Events { history, max_payload: usize::MAX });
        assert_eq!(get("/events"), all(0));
        let events = route(&Method::GET, "/events", "history=100");
        assert_eq!(events, all(100));
        let short = route(&Method::GET, "/events", "max_payload=9");
        assert_eq!(short, Ok(Route::Events { history: 0, max_payload: 9 }));
        for wrong in ["history=", "history=-1", "history=all", "histori=1"] {
            assert!(matches!(route(&Method::GET, "/events", wrong), Err(RouteError::Query(_))));
        }
        assert_eq!(get("/leave"), Err(RouteError::Method("POST")));
        assert_eq!(post("/metrics", ""), Err(RouteError::Method("GET, HEAD")));
        assert_eq!(route(&Method::DELETE, "/leave", ""), Err(RouteError::Method("POST")));
        for unknown in ["/", "", "/members/", "//members", "/MEMBERS", "/metrics/x", "*"] {
            let Err(RouteError::Path(listed)) = get(unknown) else { panic!("{unknown}") };
            assert!(listed.contains("GET /members,") && listed.contains("POST /send?to=NODE,"));
        }
    }

    #[test]
    fn unknown_query_parameters_are_refused() {
        let to = |to: &str| Ok(Route::Send { to: to.into() });
        assert_eq!(post("/send", "to=a%20b%C3%A9"), to("a bé"));
        assert_eq!(post("/send", "&to=a+b&"), to("a+b"));
        let request = |deadline| Route::Request { to: "a".into(), deadline };
        assert_eq!(post("/request", "to=a"), Ok(request(DEFAULT_DEADLINE)));
        let soon = Duration::from_millis(250);
        assert_eq!(post("/request", "deadline=250ms&to=a"), Ok(request(soon)));
        assert_eq!(post("/reload", "dry_run=true"), Ok(Route::Reload { is_dry_run: true }));
        assert_eq!(post("/reload", ""), Ok(Route::Reload { is_dry_run: false }));
        let addr = "tcp://127.0.0.1:1".parse().unwrap();
        assert_eq!(post("/join", "addr=tcp%3A%2F%2F127.0.0.1:1"), Ok(Route::Join(addr)));
        for (path, query, expected) in [
            ("/send", "", "to is missing"),
            ("/send", "to=", "to is missing"),
            ("/send", "to=a&to=b", "twice"),
            ("/send", "to=%FF", "not UTF-8"),
            ("/send", "to=a&%1b[2J=x", "'%1b[2J' is not known here"),
            ("/request", "to=a&deadline=0s", "such as"),
            ("/request", "to=a&deadline=1000000h", "such as"),
            ("/request", "to=a&deadline=5", "such as"),
            ("/forget", "", "node is missing"),
            ("/reload", "dry_run=maybe", "true or false"),
            ("/join", "addr=nowhere", "addr: "),
            ("/leave", "now", "'now' is not known here"),
        ] {
            let Err(RouteError::Query(problem)) = post(path, query) else {
                panic!("{path}?{query}")
            };
            assert!(problem.contains(expected), "{path}?{query}: {problem}");
        }
    }

    #[test]
    fn only_health_checks_need_no_token() {
        let open: Vec<_> = ROUTES.iter().map(|row| row.0).filter(|path| is_open(path)).collect();
        assert_eq!(open, ["/healthz", "/readyz"]);
    }
}

//! The routes of the admin API: each path with its method and its handler.

mod admission;
#[cfg(feature = "broker")]
mod broker;
mod calls;
mod events;
mod members;
mod messages;
mod owners;
mod ping;
mod process;
#[cfg(feature = "broker")]
mod queues;
mod readiness;
mod serve;
mod state;

use std::{future::ready, pin::Pin};

use hyper::{Method, StatusCode};

pub(super) use self::owners::RecentOwners;
use super::handler::{Reply, Request};
use crate::admin::{auth::Access, response::HttpError};

/// The handler of a route.
type Handle = for<'a> fn(Request<'a>) -> Handling<'a>;
type Handling<'a> = Pin<Box<dyn Future<Output = Reply> + Send + 'a>>;

/// The method, the path, an example of the query, and the handler.
const ROUTES: &[(&str, &str, &str, Handle)] = &[
    ("GET", "/healthz", "", |request| at_once(process::health(&request))),
    ("GET", "/readyz", "", |request| at_once(process::ready(&request))),
    ("GET", "/node", "", |request| at_once(members::node(&request))),
    ("GET", "/members", "", |request| Box::pin(members::list(request))),
    ("GET", "/routes", "", |request| Box::pin(members::routes(request))),
    ("GET", "/status", "", |request| Box::pin(members::status(request))),
    ("GET", "/state", "?prefix=PREFIX", |request| Box::pin(state::states(request))),
    ("GET", "/owners", "?placement=NAME&key=KEY", |request| Box::pin(owners::owners(request))),
    ("GET", "/admission", "", |request| Box::pin(admission::list(request))),
    ("GET", "/metrics", "", |request| Box::pin(process::metrics(request))),
    ("GET", "/process", "", |request| at_once(process::describe(&request))),
    #[cfg(feature = "broker")]
    ("GET", "/topics", "", |request| Box::pin(broker::topics(request))),
    #[cfg(feature = "broker")]
    ("GET", "/queues", "", |request| Box::pin(queues::list(request))),
    #[cfg(feature = "broker")]
    ("GET", "/parked", "?queue=NAME", |request| Box::pin(queues::parked(request))),
    #[cfg(feature = "broker")]
    ("GET", "/conns", "", |request| Box::pin(broker::conns(request))),
    #[cfg(feature = "broker")]
    ("GET", "/brokers", "", |request| Box::pin(broker::list(request))),
    #[cfg(feature = "broker")]
    ("POST", "/broker-proof", "?broker=NODE&nonces=BASE64URL", |request| {
        Box::pin(broker::prove(request))
    }),
    ("GET", "/events", "?history=0", |request| Box::pin(events::follow(request))),
    ("GET", "/watch", "?among=SELECTOR", |request| Box::pin(events::watch(request))),
    ("POST", "/broadcast", "", |request| Box::pin(messages::broadcast(request))),
    ("POST", "/send", "?to=NODE", |request| Box::pin(messages::send(request))),
    ("POST", "/request", "?to=NODE&deadline=5s", |request| Box::pin(messages::request(request))),
    ("POST", "/call", "?to=NODE&protocol=NAME&deadline=5s", |request| {
        Box::pin(calls::call(request))
    }),
    ("POST", "/query", "?protocol=NAME&among=SELECTOR", |request| Box::pin(calls::query(request))),
    ("POST", "/serve", "?protocol=NAME&from=any", |request| Box::pin(serve::serve(request))),
    ("POST", "/reply", "?id=1&status=ok", |request| Box::pin(serve::reply(request))),
    ("POST", "/stop-serving", "?protocol=NAME", |request| at_once(serve::stop(request))),
    ("POST", "/ping", "?to=NODE", |request| Box::pin(ping::ping(request))),
    ("POST", "/ping-transports", "?to=NODE", |request| Box::pin(ping::transports(request))),
    ("POST", "/route-findings", "?of=NODE", |request| Box::pin(ping::findings(request))),
    ("POST", "/join", "?addr=ADDR", |request| Box::pin(members::join(request))),
    ("POST", "/forget", "?node=NODE", |request| Box::pin(members::forget(request))),
    ("POST", "/tags", "", |request| Box::pin(state::tags(request))),
    ("POST", "/state", "", |request| Box::pin(state::set(request))),
    ("POST", "/health", "?ttl=10s", |request| at_once(readiness::health(request))),
    ("POST", "/drain", "", |request| Box::pin(readiness::drain(request))),
    ("POST", "/ready", "", |request| Box::pin(readiness::ready(request))),
    ("POST", "/invite", "?seconds=3600", |request| Box::pin(admission::invite(request))),
    ("POST", "/cancel", "?invitation=all", |request| Box::pin(admission::cancel(request))),
    ("POST", "/remove", "?node=NODE", |request| Box::pin(admission::remove(request))),
    #[cfg(feature = "broker")]
    ("POST", "/retry-parked", "?queue=NAME&jobs=7", |request| at_once(queues::retry(request))),
    #[cfg(feature = "broker")]
    ("POST", "/remove-parked", "?queue=NAME&jobs=7", |request| at_once(queues::remove(request))),
    #[cfg(feature = "broker")]
    ("POST", "/purge", "?queue=NAME", |request| at_once(queues::purge(request))),
    ("POST", "/leave", "", |request| Box::pin(process::leave(request))),
    ("POST", "/reload", "?dry_run=true", |request| Box::pin(process::reload(request))),
];

/// Returns the handler of a request.
pub(super) fn find(method: &Method, path: &str) -> Result<Handle, HttpError> {
    let routes = || ROUTES.iter().filter(|(_, known, ..)| *known == path);
    let method = if method == Method::HEAD { "GET" } else { method.as_str() };
    if let Some((.., handle)) = routes().find(|(allowed, ..)| *allowed == method) {
        return Ok(*handle);
    }
    Err(match *Vec::from_iter(routes().map(|(allowed, ..)| *allowed)) {
        [] => no_such_path(),
        ["GET"] => HttpError::method_not_allowed("GET, HEAD"),
        [allowed] => HttpError::method_not_allowed(allowed),
        _ => HttpError::method_not_allowed("GET, HEAD, POST"),
    })
}

/// Returns the access that a request needs.
pub(super) fn access(method: &Method, path: &str) -> Access {
    match path {
        // They reveal only that the process runs, and whether or why not it is ready.
        "/healthz" | "/readyz" => Access::None,
        // It shows jobs whatever the access lists of their queue say.
        "/parked" => Access::Full,
        _ if method.is_safe() => Access::Read,
        "/broadcast" | "/broker-proof" | "/call" | "/health" | "/query" | "/reply" | "/request"
        | "/send" | "/serve" | "/state" | "/stop-serving" | "/tags" => Access::Service,
        _ => Access::Full,
    }
}

/// Whether the handler of a route reads the body. The body of any other request holds further parameters.
pub(super) fn reads_body(method: &Method, path: &str) -> bool {
    let paths = ["/broadcast", "/call", "/query", "/reply", "/request", "/send", "/state", "/tags"];
    method == Method::POST && paths.contains(&path)
}

fn at_once<'a>(reply: Reply) -> Handling<'a> {
    Box::pin(ready(reply))
}

fn no_such_path() -> HttpError {
    let routes: Vec<_> =
        ROUTES.iter().map(|(method, path, query, _)| format!("{method} {path}{query}")).collect();
    HttpError::new(StatusCode::NOT_FOUND, format!("no such path; there are {}", routes.join(", ")))
}

#[cfg(test)]
mod tests {
    use hyper::header::ALLOW;

    use super::*;

    #[test]
    fn a_path_has_its_method() {
        assert!(
            find(&Method::GET, "/members").is_ok() && find(&Method::POST, "/broadcast").is_ok()
        );
        assert!(find(&Method::HEAD, "/healthz").is_ok());
        let allowed = |method, path| {
            find(&method, path).unwrap_err().into_response().headers()[ALLOW].clone()
        };
        assert_eq!(allowed(Method::GET, "/leave"), "POST");
        assert_eq!(allowed(Method::POST, "/metrics"), "GET, HEAD");
        assert_eq!(allowed(Method::DELETE, "/leave"), "POST");
        assert_eq!(allowed(Method::PUT, "/state"), "GET, HEAD, POST");
        for unknown in ["/", "", "/members/", "//members", "/MEMBERS", "/metrics/x", "*"] {
            let listed = format!("{:?}", find(&Method::GET, unknown).unwrap_err());
            assert!(listed.contains("GET /members,") && listed.contains("POST /send?to=NODE,"));
        }
    }

    #[test]
    fn only_health_checks_need_no_token() {
        let open: Vec<_> = ROUTES
            .iter()
            .map(|route| route.1)
            .filter(|path| access(&Method::GET, path) == Access::None)
            .collect();
        assert_eq!(open, ["/healthz", "/readyz"]);
    }

    #[tokio::test]
    async fn each_route_refuses_an_unknown_parameter() {
        let fixture = crate::admin_api::tests::Fixture::with(0).await;
        for (method, path, query, _) in ROUTES {
            let query = query.trim_start_matches('?').replace("ADDR", "tcp://127.0.0.1:1");
            let refused = fixture.refused(method, &format!("{path}?{query}&now"), "").await;
            assert_eq!(refused, (400, "'now' is not known here".into()), "{path}");
            if *method == "POST" && !reads_body(&Method::POST, path) {
                for body in [r#"{"now":true}"#, "now=true"] {
                    let refused = fixture.refused(method, &format!("{path}?{query}"), body).await;
                    assert!(refused.0 == 400 && refused.1.contains("now"), "{path}: {refused:?}");
                }
            }
        }
    }
}

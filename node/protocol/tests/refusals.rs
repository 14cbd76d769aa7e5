//! What a call to a service does when a member refuses it.

use std::{panic::resume_unwind, sync::Arc};

use rumormill_protocol::{
    Candidate, CandidateSender, Denial, ErrorKind, Incoming, Interceptor, Protocols, ServiceClient,
};
use tokio::{task::JoinSet, time::Instant};

use crate::peer::{MS, Peer, SECOND, echo, network, pause};

/// Returns a caller, and two servers.
async fn start() -> (Peer, [Peer; 2]) {
    let network = network();
    let caller = Peer::start(&network, 1, "stream").await;
    let servers =
        [Peer::start(&network, 2, "stream").await, Peer::start(&network, 3, "stream").await];
    for server in &servers {
        caller.add(server);
        server.serve(echo("echo/1", MS));
    }
    (caller, servers)
}

fn service(caller: &Peer, servers: &[Peer]) -> (ServiceClient, CandidateSender) {
    let (service, sender) = ServiceClient::new(caller.protocols.clone(), "is listed", 0);
    sender.send(None, candidates(servers));
    (service, sender)
}

fn candidates(servers: &[Peer]) -> Vec<Candidate> {
    let mut candidates: Vec<_> = servers.iter().map(|it| Candidate::new(it.id, None)).collect();
    candidates.sort_by_key(|candidate| candidate.id);
    candidates
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_hears_late_of_a_leave_waits_for_the_next_member() {
    let (caller, servers) = start().await;
    let (service, sender) = service(&caller, &servers[..1]);
    servers[0].protocols.internals().drain(Instant::now()).await;
    let call = tokio::spawn(service.call_bytes("echo/1", "late").into_future());
    pause(5 * SECOND).await;
    sender.send(None, candidates(&servers[1..]));
    assert_eq!(call.await.unwrap().unwrap(), "late");
}

#[tokio::test(start_paused = true)]
async fn a_request_that_an_interceptor_refuses_goes_to_no_other_member() {
    let (caller, mut servers) = start().await;
    for server in &mut servers {
        let deny = Arc::new(|_: &Incoming<'_>| Err(Denial::new("")));
        server.protocols = Protocols::start(&server.endpoint, None, Some(deny));
        server.serve(echo("echo/1", MS));
    }
    let (service, _sender) = service(&caller, &servers);
    let error = service.call_bytes("echo/1", "").await.unwrap_err();
    assert_eq!(error.kind(), Some(ErrorKind::Denied));
    let denied = servers.iter().map(|server| server.protocols.stats().served["echo/1"].denied);
    assert_eq!(denied.sum::<u64>(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_interceptor_refuses_or_panics_at_once_attracts_no_calls() {
    let deny = |_: &Incoming<'_>| Err(Denial::new("the keys of the tokens are missing"));
    let panic = |_: &Incoming<'_>| resume_unwind(Box::new("a lock is poisoned"));
    for interceptor in [Arc::new(deny) as Arc<dyn Interceptor>, Arc::new(panic)] {
        let (caller, mut servers) = start().await;
        let broken = &mut servers[0];
        broken.protocols = Protocols::start(&broken.endpoint, None, Some(interceptor));
        servers.iter().for_each(|server| server.serve(echo("work/1", 50 * MS)));
        let (service, _sender) = service(&caller, &servers);
        let mut calls = JoinSet::new();
        for _ in 0..500 {
            calls.spawn(service.call_bytes("work/1", "").into_future());
            pause(5 * MS).await;
        }
        let failed = calls.join_all().await.iter().filter(|result| result.is_err()).count();
        assert!(failed <= 250, "{failed} of 500 calls have failed");
    }
}

//! The recipe "Forward to an owner".

use std::{
    collections::HashMap,
    error::Error,
    sync::{Arc, Mutex},
};

use rumormill::{Call, Caller, Node, NodeId, Owners, Placement, Protocol, Readiness};
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Any member takes this call, and forwards it as `GetOwned`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Get(pub(crate) String);

impl Call for Get {
    const NAME: &str = "get/1";
    type Reply = String;
    type Error = String;
}

#[derive(Serialize, Deserialize)]
struct GetOwned(String);

impl Call for GetOwned {
    const NAME: &str = "get-owned/1";
    type Reply = String;
    type Error = String;
}

struct Router {
    owners: Owners,
    limits: Mutex<HashMap<Option<NodeId>, Arc<Semaphore>>>,
}

impl Router {
    fn permit(&self, key: &str) -> Option<OwnedSemaphorePermit> {
        let owner = self.owners.current().owner(key);
        let mut limits = self.limits.lock().unwrap();
        limits.retain(|_, limit| limit.available_permits() < MAX_FORWARDS);
        let limit = limits.entry(owner).or_insert_with(|| Semaphore::new(MAX_FORWARDS).into());
        // Waiting for a permit would take a handler, too.
        limit.clone().try_acquire_owned().ok()
    }
}

async fn forward(router: Arc<Router>, caller: Caller, Get(key): Get) -> Result<String, String> {
    let _permit = router.permit(&key).ok_or("too many calls wait for the owner")?;
    let call = router.owners.call(key.clone(), GetOwned(key)).inherit(caller);
    call.timeout(caller.time_left() / 2).await.map_err(|error| error.to_string())
}

/// For a node that was built with `.readiness(Readiness::Starting)`.
pub(crate) async fn serve(node: &Node) -> Result<(), Box<dyn Error>> {
    let router = Router { owners: node.owners(Placement::new("keys")), limits: Mutex::default() };
    node.serve(Protocol::calls((), async |(), _, GetOwned(key)| Ok(format!("value of {key}"))))?;
    let forwards = Protocol::calls(Arc::new(router), forward).concurrency(8 * MAX_FORWARDS);
    // An overloaded owner has to learn that a caller has given up.
    node.serve(forwards.cancel_with_caller())?;
    node.synced().await;
    Ok(node.state().set_readiness(Readiness::Ready)?)
}

/// The calls that may wait for one owner.
const MAX_FORWARDS: usize = 512;

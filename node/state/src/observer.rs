//! A member or a client, as what follows the members sees it: watches, owners and services.

use std::sync::Arc;

use rumormill_gossip::{Exclusion, Reach};
use rumormill_protocol::Protocols;
use rumormill_transport_api::NodeId;
use tokio::{sync::watch, task::JoinHandle};

use crate::{
    driver::{Driver, ViewReceiver},
    mirror::{Mirror, MirrorReceiver},
    placement::DEFAULT_SETTLE,
    view::View,
};

/// A node that has views.
#[derive(Clone)]
pub(crate) enum Observer {
    Member(Arc<Driver>),
    Client(Mirror),
}

/// Waits for changes of an observer's view.
pub(crate) enum Views {
    Member(ViewReceiver),
    Client(MirrorReceiver),
}

impl Observer {
    pub(crate) fn node(&self) -> NodeId {
        match self {
            Self::Member(driver) => driver.node,
            Self::Client(mirror) => mirror.node(),
        }
    }

    pub(crate) fn protocols(&self) -> &Protocols {
        match self {
            Self::Member(driver) => &driver.protocols,
            Self::Client(mirror) => mirror.protocols(),
        }
    }

    /// Returns its zone. That of a member is its tag in `view`.
    pub(crate) fn zone<'a>(&'a self, view: &'a View) -> Option<&'a str> {
        match self {
            Self::Member(driver) => view.get(driver.node)?.tag(ZONE_TAG),
            Self::Client(mirror) => mirror.zone(),
        }
    }

    pub(crate) fn views(&self) -> Views {
        match self {
            Self::Member(driver) => Views::Member(driver.views()),
            Self::Client(mirror) => Views::Client(mirror.views()),
        }
    }

    /// Returns which members it reaches. A client owns nothing, and counts all of them.
    pub(crate) fn reach(&self) -> watch::Receiver<Reach> {
        match self {
            Self::Member(driver) => driver.reach.clone(),
            Self::Client(_) => watch::Sender::default().subscribe(),
        }
    }

    /// Returns why the cluster does not admit it. A client owns nothing, and is never excluded.
    pub(crate) fn exclusion(&self) -> watch::Receiver<Option<Exclusion>> {
        match self {
            Self::Member(driver) => driver.exclusion.clone(),
            Self::Client(_) => watch::Sender::default().subscribe(),
        }
    }

    /// Whether it is a member that has only just started, or has yet to join its cluster.
    pub(crate) fn is_joiner(&self) -> bool {
        let Self::Member(driver) = self else { return false };
        driver.started.elapsed() < DEFAULT_SETTLE || !driver.has_cluster.initialized()
    }

    /// Waits until its view is complete, as that of a client is from its start. Returns false if it ends first.
    pub(crate) async fn synced(&self) -> bool {
        match self {
            Self::Member(driver) => driver.synced().await,
            Self::Client(_) => true,
        }
    }

    /// Starts a task on its runtime, which is dropped when it ends.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        match self {
            Self::Member(driver) => driver.spawn(task),
            Self::Client(mirror) => mirror.spawn(task),
        }
    }
}

impl Views {
    /// Returns the present view. Later changes end the next [`changed`](Self::changed).
    pub(crate) fn current(&mut self) -> View {
        match self {
            Self::Member(views) => views.current(),
            Self::Client(views) => views.current(),
        }
    }

    /// Waits until the view may have changed, and returns it; `None` once the observer has ended. Cancel-safe.
    pub(crate) async fn changed(&mut self) -> Option<View> {
        match self {
            Self::Member(views) => views.changed().await,
            Self::Client(views) => views.changed().await,
        }
    }

    /// Whether the tags of a live member are missing, and not expected soon. A client cannot know that.
    pub(crate) fn has_given_up_on(&self, node: NodeId) -> bool {
        matches!(self, Self::Member(views) if views.has_given_up_on(node))
    }
}

impl From<ViewReceiver> for Views {
    fn from(views: ViewReceiver) -> Self {
        Self::Member(views)
    }
}

/// The tag by which callers prefer the members near them.
pub(crate) const ZONE_TAG: &str = "zone";

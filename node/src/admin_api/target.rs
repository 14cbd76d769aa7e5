//! What an admin server serves: a node, or a broker that is no node.

use serde::Serialize;
use tokio::sync::watch;

use super::node_api::NodeApi;
use crate::{config::AdminTokens, json};

/// A node or a broker, as its admin server needs it.
pub(crate) trait AdminTarget: Send + Sync + 'static {
    /// The type of the node, if the target is one.
    type Node: NodeApi;
    /// The reply to `/leave`.
    type Report: Serialize + Send;
    fn node(&self) -> Option<&Self::Node>;
    /// The broker itself, or the one that the node hosts.
    #[cfg(feature = "broker")]
    fn broker(&self) -> Option<rumormill_broker::Broker>;
    /// The tokens that clients show over TCP.
    fn tokens(&self) -> watch::Receiver<AdminTokens>;
    /// The origins of web pages that may use the API over TCP.
    fn origins(&self) -> Vec<Box<str>>;
    fn is_ready(&self) -> bool;
    /// All metrics, for Prometheus.
    fn page(&self) -> String;
    /// Has the node leave, or stops the broker. Returns the report.
    fn leave(&self) -> impl Future<Output = Self::Report> + Send;
}

impl<N: NodeApi> AdminTarget for N {
    type Node = Self;
    type Report = json::LeaveReport;

    fn node(&self) -> Option<&Self> {
        Some(self)
    }

    #[cfg(feature = "broker")]
    fn broker(&self) -> Option<rumormill_broker::Broker> {
        NodeApi::broker(self)
    }

    fn tokens(&self) -> watch::Receiver<AdminTokens> {
        NodeApi::tokens(self)
    }

    fn origins(&self) -> Vec<Box<str>> {
        NodeApi::origins(self)
    }

    fn is_ready(&self) -> bool {
        self.info().is_ready
    }

    fn page(&self) -> String {
        let page = NodeApi::prometheus(self);
        #[cfg(feature = "broker")]
        let page = match NodeApi::broker(self) {
            Some(broker) => page + &crate::broker::metrics::broker_page(&broker),
            None => page,
        };
        page
    }

    async fn leave(&self) -> json::LeaveReport {
        let report = NodeApi::leave(self).await;
        json::LeaveReport {
            leave: report.leave.map(|leave| json::Confirmations {
                asked: leave.asked as u64,
                confirmed: leave.confirmed as u64,
                live: leave.live as u64,
            }),
            unsent: report.report.unsent,
            #[cfg(feature = "broker")]
            broker: report.broker.as_ref().map(Into::into),
            #[cfg(not(feature = "broker"))]
            broker: None,
        }
    }
}

#[cfg(feature = "broker")]
impl AdminTarget for crate::broker_server::BrokerServer {
    type Node = crate::Node;
    type Report = json::StopReport;

    fn node(&self) -> Option<&crate::Node> {
        None
    }

    fn broker(&self) -> Option<rumormill_broker::Broker> {
        Some(Self::broker(self).clone())
    }

    fn tokens(&self) -> watch::Receiver<AdminTokens> {
        self.admin_tokens()
    }

    fn origins(&self) -> Vec<Box<str>> {
        self.settings().admin_origins
    }

    fn is_ready(&self) -> bool {
        Self::is_ready(self)
    }

    fn page(&self) -> String {
        self.prometheus()
    }

    async fn leave(&self) -> json::StopReport {
        (&self.stop().await).into()
    }
}

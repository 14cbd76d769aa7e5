//! Nodes of rumormill with state, over UDP and TCP and with the timings of the preset `lan`.

use anyhow::Result;
use rumormill::{Admission, Member, Node, View};

use crate::{CHANGED_KEY, KEYS, entries};

#[derive(Default)]
pub(crate) struct NodeCluster(Vec<Node>);

impl NodeCluster {
    pub(crate) async fn add(&mut self) -> Result<()> {
        let seed = self.0.first().map(Node::addresses).unwrap_or_default();
        let builder = Node::builder("bench", Admission::Open).join_all(seed);
        let node = builder.listen("udp://127.0.0.1:0").listen("tcp://127.0.0.1:0").start().await?;
        node.state().update(|edit| {
            entries(self.0.len()).for_each(|(key, value)| _ = edit.set(&key, value))
        })?;
        self.0.push(node);
        Ok(())
    }

    /// Waits until the nodes from `first` on have all keys of all.
    pub(crate) async fn complete(&self, first: usize) {
        let is_whole = |member: &Member| member.state().is_some_and(|state| state.len() == KEYS);
        for node in &self.0[first..] {
            node.state().wait_for(|view| view.filter(is_whole).len() == self.0.len()).await;
        }
    }

    pub(crate) async fn join(&mut self) -> Result<()> {
        self.add().await?;
        self.complete(self.0.len() - 1).await;
        Ok(())
    }

    pub(crate) async fn change(&self, at: usize, value: &str) -> Result<()> {
        self.0[at].state().set(CHANGED_KEY, value)?;
        let id = self.0[at].id();
        let has_it = |view: &View| {
            view.get(id).and_then(|member| member.state()?.text(CHANGED_KEY)) == Some(value)
        };
        for node in &self.0 {
            node.state().wait_for(has_it).await;
        }
        Ok(())
    }

    /// The bytes of all frames that were sent, those of the membership included.
    pub(crate) fn bytes(&self) -> u64 {
        let transports = self.0.iter().flat_map(|node| node.endpoint().snapshot().transports);
        transports.map(|transport| transport.bytes_out).sum()
    }
}

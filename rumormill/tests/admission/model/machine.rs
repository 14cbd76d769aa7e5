//! What happens to the processes and the files of the model's machines.

use std::{fs, path::PathBuf, sync::atomic::Ordering::Relaxed};

use rumormill::NodeBuilder;

use super::{
    super::{issuers::copy_dir, pause},
    Host, MEMBERS, Model,
};

impl Model {
    pub(super) async fn stop(&mut self, host: Host) {
        if let Some(node) = self.nodes.remove(host) {
            node.crash().await;
            // Virtual time waits for writes that have begun.
            pause(1).await;
        }
    }

    /// Starts a host, unless it has no ticket that is valid.
    pub(super) async fn restart(&mut self, host: Host) {
        self.stop(host).await;
        let seed = self.machines.starts.fetch_add(1, Relaxed).cast_unsigned();
        let builder = NodeBuilder::from_state_dir(&self.machines.dir(host))
            .registry(self.machines.registry(host))
            .simulated(seed, self.machines.clock.with_step(self.clocks[host]));
        match Box::pin(builder.start()).await {
            Ok(node) => drop(self.nodes.insert(host, node)),
            Err(error) => assert!(MEMBERS.contains(&host), "{error}"),
        }
        self.check_removals();
    }

    pub(super) fn reset(&mut self, host: Host) {
        self.machines.dir(host).reset().unwrap();
        self.forget(host);
    }

    /// Notes that a host need not know the removals that it has known.
    pub(super) fn forget(&mut self, host: Host) {
        for knowing in self.removed.values_mut() {
            knowing.remove(host);
        }
    }

    /// Whether a host runs, and has no join that was cut short. A clone would continue that with the same key.
    pub(super) fn can_be_cloned(&self, host: Host) -> bool {
        self.nodes.contains_key(host) && !self.path(host, "node.key.new").exists()
    }

    /// Deletes the node of a clone that still has its original's key.
    pub(super) fn delete_if_same_key(&self, clone: Host, original: Host) {
        let key = |host| fs::read(self.path(host, "node.key")).ok();
        if clone != original && key(clone) == key(original) {
            for file in ["node.toml", "node.key", "node.ticket"] {
                self.delete(clone, file);
            }
        }
    }

    /// Replaces a state directory with a copy of another one.
    pub(super) fn copy(&self, from: &str, to: &str) {
        let to = self.machines.dir(to);
        if to.path().exists() {
            fs::remove_dir_all(to.path()).unwrap();
        }
        copy_dir(self.machines.dir(from).path(), to.path());
    }

    pub(super) fn delete(&self, host: Host, file: &str) {
        if self.path(host, file).exists() {
            fs::remove_file(self.path(host, file)).unwrap();
        }
    }

    /// Puts a directory in the place of a file, so that this cannot be written.
    pub(super) fn block(&self, host: Host, file: &str) {
        if self.path(host, file).exists() {
            fs::rename(self.path(host, file), self.path(host, "aside")).unwrap();
        }
        fs::create_dir_all(self.path(host, file)).unwrap();
    }

    pub(super) fn unblock(&self, host: Host, file: &str) {
        fs::remove_dir(self.path(host, file)).unwrap();
        if self.path(host, "aside").exists() {
            fs::rename(self.path(host, "aside"), self.path(host, file)).unwrap();
        }
    }

    pub(super) fn path(&self, host: Host, file: &str) -> PathBuf {
        self.machines.dir(host).path().join(file)
    }
}

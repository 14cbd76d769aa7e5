//! What a simulation does to an endpoint that has a seed.

use rumormill_primitives::task::Boxed;

use crate::endpoint::{Endpoint, internals::EndpointInternals};

impl Endpoint {
    /// Stops all tasks of an endpoint that has a seed, and those of [`pausable`](Self::pausable).
    #[doc(hidden)]
    pub fn pause_tasks(&self) {
        self.inner.tasks.gate.iter().for_each(|gate| gate.pause());
    }

    /// Lets the tasks go on.
    #[doc(hidden)]
    pub fn resume_tasks(&self) {
        self.inner.tasks.gate.iter().for_each(|gate| gate.resume());
    }
}

impl EndpointInternals<'_> {
    /// Returns a task that is paused together with those of the endpoint.
    pub fn pausable(&self, task: Boxed<()>) -> Boxed<()> {
        match &self.inner.tasks.gate {
            Some(gate) => gate.clone().wrap(task),
            None => task,
        }
    }
}

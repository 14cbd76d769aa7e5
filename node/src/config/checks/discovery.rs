//! Checks that the sources of the key `discover` can be built.

use super::Checks;
use crate::config::{draft::Draft, problem::Fault};

impl Checks<'_, Draft> {
    pub(super) fn check_discovery(&mut self) {
        for (index, source) in self.draft.settings.discover.clone().iter().enumerate() {
            let built = self.draft.settings.source_context(source).build();
            let scheme = source.options().get("scheme");
            let problem = built.err().map(|error| error.to_string());
            if let Some(problem) = problem.or_else(|| self.scheme_problem(scheme?)) {
                let fault = Fault::Transport { problem: problem.into() };
                self.reject_item("discover", index, source, fault);
            }
        }
    }
}

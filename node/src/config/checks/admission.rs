//! Checks that the configuration says which nodes may be members, and that this node may be one.

use super::Checks;
use crate::config::draft::Draft;

impl Checks<'_, Draft> {
    pub(super) fn check_admission(&mut self) {
        match *self.chosen() {
            [] if !self.invalid_keys.iter().any(|key| key.starts_with(OPEN)) => {
                self.missing(OPEN, REMEDY);
            }
            [NODES] => self.check_nodes(),
            [ISSUERS] => self.check_issuers(),
            [] | [_] => (),
            [first, ref others @ ..] => {
                others.iter().for_each(|other| self.reject_both(first, other));
            }
        }
        let admission = &self.draft.admission;
        if admission.revocations.is_some()
            && admission.issuers.is_none()
            && !self.draft.settings.can_issue()
        {
            self.reject("admission.revocations", "but tickets count only with admission.issuers");
        }
        if self.draft.identity.is_some() {
            self.check_passed_identity();
        } else if self.draft.node.ticket.is_some() && self.draft.node.identity.is_none() {
            let problem = "but a ticket is for one key; name that key's file by node.identity";
            self.reject_beside("node.ticket", IDENTITY, problem);
        }
    }

    /// Refuses the files of what the program passes.
    fn check_passed_identity(&mut self) {
        let has_ticket = self.draft.identity.iter().any(|identity| identity.ticket.is_some());
        if self.draft.node.identity.is_some() {
            self.reject(IDENTITY, "but the program passes a key; leave one of them out");
        }
        if has_ticket && self.draft.node.ticket.is_some() {
            self.reject("node.ticket", "but the program passes a ticket; leave one of them out");
        }
    }

    /// Returns the keys that say which nodes may be members. Exactly one is valid.
    fn chosen(&self) -> Vec<&'static str> {
        let admission = &self.draft.admission;
        let open = admission.open.map(|_| OPEN);
        let nodes = admission.nodes.as_ref().map(|_| NODES);
        let settings = &self.draft.settings;
        let tickets = [
            (!settings.secrets.is_empty()).then_some("admission.secrets"),
            settings.secret_file.as_ref().map(|_| "admission.secret_file"),
            settings.issuer_key.as_ref().map(|_| "admission.issuer_key"),
            admission.issuers.as_ref().map(|_| ISSUERS),
        ];
        // All of these mean tickets, so they go together.
        [open, nodes, tickets.into_iter().flatten().next()].into_iter().flatten().collect()
    }

    fn reject_both(&mut self, key: &'static str, other: &'static str) {
        let (later, first) = self.by_order(other, key);
        let problem = format!("but {first} is set, too; choose one of them");
        self.reject_beside(later, first, &problem);
    }

    fn check_nodes(&mut self) {
        if self.draft.admission.nodes.iter().any(|nodes| nodes.is_empty()) {
            let problem = "but then no node may join; list the cluster's nodes";
            self.reject(NODES, problem);
        } else if self.draft.identity.is_none() && self.draft.node.identity.is_none() {
            let problem = "but no list has the fresh key that this node makes at each start; name \
                           its key's file by node.identity";
            self.reject_beside(NODES, IDENTITY, problem);
        }
    }

    fn check_issuers(&mut self) {
        let is_passed = self.draft.identity.iter().any(|identity| identity.ticket.is_some());
        if self.draft.admission.issuers.iter().any(|issuers| issuers.is_empty()) {
            self.reject(ISSUERS, "but then no node may join; list the issuers whose tickets count");
        } else if !is_passed && self.draft.node.ticket.is_none() {
            let problem = "but this node has none of their tickets; name its file by node.ticket";
            self.reject_beside(ISSUERS, "node.ticket", problem);
        }
    }
}

const OPEN: &str = "admission";
const NODES: &str = "admission.nodes";
const ISSUERS: &str = "admission.issuers";
const IDENTITY: &str = "node.identity";
const REMEDY: &str = "choose which nodes may join: admission.secret_file, admission.nodes, \
                      admission.issuers, or admission = \"open\" for all";

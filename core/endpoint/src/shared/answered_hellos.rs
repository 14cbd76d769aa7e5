//! The Hellos that a listener has lately answered over datagrams.
//!
//! A repeated Hello can arrive after its handshake has timed out, and then gets a new answer. The confirmation
//! of the first answer does not fit that one, and would count as forged.

use std::collections::VecDeque;

use rumormill_primitives::sync::Mutex;

use crate::handshake_message::Nonce;

/// Their nonces, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct AnsweredHellos(Mutex<VecDeque<Nonce>>);

impl AnsweredHellos {
    /// Adds the nonce of a Hello. Returns whether it is new.
    pub(crate) fn insert(&self, nonce: Nonce) -> bool {
        let mut nonces = self.0.lock();
        if nonces.contains(&nonce) {
            return false;
        }
        if nonces.len() == MAX_NONCES {
            nonces.pop_front();
        }
        nonces.push_back(nonce);
        true
    }
}

/// Beyond it, the oldest gives way. That changes only the reason for which a confirmation is rejected.
const MAX_NONCES: usize = 128;

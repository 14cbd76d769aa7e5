//! A token or a password in the file of accounts.

use std::{
    num::NonZeroUsize,
    ops::RangeInclusive,
    sync::{Arc, LazyLock},
    thread::available_parallelism,
};

use blake3::{Hash, hash};
use rumormill_primitives::sync::Mutex;
use tokio::{sync::Semaphore, task::spawn_blocking};

/// A token or a password. Secrets are compared by their hashes, so that the time of a comparison
/// reveals nothing about them.
pub(super) enum Secret {
    Plain(Hash),
    Bcrypt(Arc<Bcrypt>),
}

/// A hash of bcrypt, which takes a tenth of a second to verify at the usual cost.
pub(super) struct Bcrypt {
    text: Box<str>,
    /// The last wrong secret and the last right one, so that many clients of one user cost one run.
    verified: Mutex<[Option<Hash>; 2]>,
}

impl Secret {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let is_bcrypt = ["$2a$", "$2b$", "$2y$"].iter().any(|prefix| text.starts_with(prefix));
        if is_bcrypt {
            Bcrypt::parse(text).map(|bcrypt| Self::Bcrypt(bcrypt.into()))
        } else if text.starts_with(['"', '\'', '“', '‘']) && text.ends_with(['"', '\'', '”', '’'])
        {
            Err("has quotes around its secret; leave them out")
        } else {
            Ok(Self::Plain(hash(text.as_bytes())))
        }
    }

    /// Returns whether a client has shown this secret. Cancel-safe.
    pub(super) async fn matches(&self, shown: &str) -> bool {
        match self {
            Self::Plain(secret) => *secret == hash(shown.as_bytes()),
            Self::Bcrypt(bcrypt) => bcrypt.matches(shown).await,
        }
    }
}

impl Bcrypt {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let parts = text.parse::<bcrypt::HashParts>();
        let parts = parts.map_err(|_| "has a malformed hash of bcrypt; copy all 60 characters")?;
        if !COSTS.contains(&parts.get_cost()) {
            return Err(
                "has a hash of bcrypt whose cost is not 4 to 15; make one with the cost 11",
            );
        }
        Ok(Self { text: text.into(), verified: Mutex::default() })
    }

    async fn matches(self: &Arc<Self>, shown: &str) -> bool {
        if let Some(is_right) = self.remembered(shown) {
            return is_right;
        }
        let Ok(permit) = VERIFYING.acquire().await else { return false };
        let this = self.clone();
        let shown = Box::<str>::from(shown);
        // The thread holds the permit, since it runs on if the client leaves.
        let verify = spawn_blocking(move || {
            let _permit = permit;
            this.remembered(&shown).unwrap_or_else(|| this.verify(&shown))
        });
        verify.await.unwrap_or(false)
    }

    fn verify(&self, shown: &str) -> bool {
        let is_right = bcrypt::verify(shown, &self.text).unwrap_or(false);
        self.verified.lock()[usize::from(is_right)] = Some(hash(shown.as_bytes()));
        is_right
    }

    fn remembered(&self, shown: &str) -> Option<bool> {
        let shown = Some(hash(shown.as_bytes()));
        self.verified.lock().iter().position(|secret| *secret == shown).map(|index| index == 1)
    }
}

/// Half of the processors may verify hashes at a time. Further clients wait, until their handshake times out.
static VERIFYING: LazyLock<Semaphore> = LazyLock::new(|| {
    Semaphore::new((available_parallelism().map_or(1, NonZeroUsize::get) / 2).max(1))
});
/// Each step doubles the time. A higher cost takes longer than clients wait.
const COSTS: RangeInclusive<u32> = 4..=15;

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        task::{Context, Poll, Waker},
    };

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn bcrypt_needs_a_permit_and_runs_once_for_each_secret() {
        // Made by crypt(3) of libxcrypt.
        let secret = Secret::parse("$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW");
        let secret = secret.unwrap();
        assert_eq!([secret.matches("U*U").await, secret.matches("U*V").await], [true, false]);
        let count = (available_parallelism().unwrap().get() / 2).max(1);
        let _all = VERIFYING.acquire_many(count.try_into().unwrap()).await.unwrap();
        let poll =
            |shown| pin!(secret.matches(shown)).poll(&mut Context::from_waker(Waker::noop()));
        assert_eq!(["U*U", "U*V"].map(poll), [Poll::Ready(true), Poll::Ready(false)]);
        // Virtual time stands still while a blocking task runs, so only a wait for a permit times out.
        let waiting =
            tokio::time::timeout(std::time::Duration::from_secs(1), secret.matches("U*W"));
        assert!(waiting.await.is_err());
    }

    #[test]
    fn bcrypt_runs_on_a_thread_beside_the_runtime() {
        let secret = Secret::parse("$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW");
        let (sender, started) = std::sync::mpsc::sync_channel(8);
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.on_thread_start(move || _ = sender.send(())).build().unwrap();
        assert!(runtime.block_on(secret.unwrap().matches("U*U")));
        assert!(started.try_recv().is_ok());
    }
}

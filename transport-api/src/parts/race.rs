//! Happy Eyeballs (RFC 8305) for transports over IP: the order of a name's addresses, and
//! concurrent attempts to connect to them.
//!
//! It is implemented here because the crates for it include a resolver.

use std::{collections::VecDeque, future::Future, io, net::SocketAddr, time::Duration};

use tokio::{task::JoinSet, time::Instant, time::sleep_until};

/// Returns the addresses in the order in which to try them: the two address families alternate,
/// beginning with that of the first address (RFC 8305, section 4). At most 16 addresses are used,
/// since a DNS reply may come from an attacker.
pub fn order(addrs: impl IntoIterator<Item = SocketAddr>) -> VecDeque<SocketAddr> {
    let mut first = VecDeque::new();
    let mut second = VecDeque::new();
    for addr in addrs.into_iter().take(MAX_ADDRS) {
        if first.front().is_none_or(|front: &SocketAddr| front.is_ipv4() == addr.is_ipv4()) {
            first.push_back(addr)
        } else {
            second.push_back(addr)
        }
    }
    let mut ordered = VecDeque::with_capacity(first.len() + second.len());
    while let Some(addr) = first.pop_front() {
        ordered.push_back(addr);
        ordered.extend(second.pop_front());
    }
    ordered.extend(second);
    ordered
}

/// Connects to `addrs` in order, and returns the first connection that succeeds.
///
/// The next attempt starts when the previous one has failed, or after 250 ms. Dropping the future
/// ends all attempts.
///
/// # Errors
/// The first error of an attempt if all fail, or `NotFound` if there is no address.
///
/// # Cancel safety
/// Dropping the future closes everything that the attempts opened.
pub async fn race<T, E, F>(
    mut addrs: VecDeque<SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> Result<T, E>
where
    T: Send + 'static,
    E: From<io::Error> + Send + 'static,
    F: Future<Output = Result<T, E>> + Send + 'static,
{
    if addrs.len() == 1 {
        return connect(addrs[0]).await;
    }
    let mut attempts = JoinSet::new();
    let mut first_error = None;
    while let Some(addr) = addrs.pop_front() {
        attempts.spawn(connect(addr));
        let next_attempt = (!addrs.is_empty()).then(|| Instant::now() + ATTEMPT_DELAY);
        if let Some(won) = wait(&mut attempts, next_attempt, &mut first_error).await {
            return Ok(won);
        }
    }
    Err(first_error.unwrap_or_else(|| {
        io::Error::new(io::ErrorKind::NotFound, "the name has no address").into()
    }))
}

/// Waits until an attempt succeeds or the next one is due: because an attempt has failed while
/// there are more addresses, because all have failed, or because `next_attempt` has passed.
async fn wait<T, E>(
    attempts: &mut JoinSet<Result<T, E>>,
    next_attempt: Option<Instant>,
    first_error: &mut Option<E>,
) -> Option<T>
where
    T: Send + 'static,
    E: From<io::Error> + Send + 'static,
{
    loop {
        let ended = tokio::select! {
            biased;
            ended = attempts.join_next() => ended?,
            () = sleep_until(next_attempt.unwrap_or_else(Instant::now)),
                if next_attempt.is_some() => return None,
        };
        match ended.unwrap_or_else(|panicked| Err(io::Error::other(panicked).into())) {
            Ok(won) => return Some(won),
            Err(error) => first_error.get_or_insert(error),
        };
        if next_attempt.is_some() {
            return None;
        }
    }
}

/// The recommended Connection Attempt Delay (RFC 8305, section 8).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// The maximum number of addresses that are tried for one name.
const MAX_ADDRS: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    fn addrs(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn families_take_turns() {
        let given = addrs(&["[::1]:1", "[::2]:1", "[::3]:1", "1.1.1.1:1", "2.2.2.2:1"]);
        let wanted = addrs(&["[::1]:1", "1.1.1.1:1", "[::2]:1", "2.2.2.2:1", "[::3]:1"]);
        assert_eq!(order(given), wanted);
        let given = addrs(&["1.1.1.1:1", "[::1]:1", "[::2]:1", "[::3]:1"]);
        let wanted = addrs(&["1.1.1.1:1", "[::1]:1", "[::2]:1", "[::3]:1"]);
        assert_eq!(order(given), wanted);
        assert_eq!(order(vec!["1.1.1.1:1".parse().unwrap(); 1000]).len(), MAX_ADDRS);
    }

    /// Connects after `port % 1000` milliseconds. Ports from 1,000 on fail instead.
    async fn connect(addr: SocketAddr) -> io::Result<u16> {
        let (fails, millis) = (1000 <= addr.port(), u64::from(addr.port() % 1000));
        sleep_until(Instant::now() + Duration::from_millis(millis)).await;
        if fails { Err(io::Error::other(addr.to_string())) } else { Ok(addr.port()) }
    }

    async fn check(ports: &[u16], winner: Result<u16, &str>, millis: u64) {
        let addrs = ports.iter().map(|port| SocketAddr::from(([127, 0, 0, 1], *port))).collect();
        let start = Instant::now();
        let result = race(addrs, connect).await.map_err(|error| error.to_string());
        assert_eq!(result, winner.map_err(String::from), "{ports:?}");
        assert_eq!(start.elapsed(), Duration::from_millis(millis), "{ports:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_to_answer_wins() {
        check(&[5, 1], Ok(5), 5).await;
        check(&[900, 10], Ok(10), 260).await;
        check(&[300, 100], Ok(300), 300).await;
        check(&[1005, 7], Ok(7), 12).await;
        check(&[600, 1010, 20], Ok(20), 280).await;
        check(&[1005, 1003, 1001], Err("127.0.0.1:1005"), 9).await;
        check(&[1005], Err("127.0.0.1:1005"), 5).await;
        check(&[], Err("the name has no address"), 0).await;
    }
}

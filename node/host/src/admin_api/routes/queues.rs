//! The routes with which an operator lists, retries and removes the jobs of a broker's queues.

use std::ops::RangeInclusive;

use hyper::StatusCode;
use rumormill_broker::{QueueError, TopicName};
use rumormill_transport_api::excerpt;

use super::{Reply, Request, broker::broker};
use crate::{
    admin::response::{HttpError, json_response},
    admin_api::broker_json,
    json,
};

/// Lists each queue that has jobs under its own name, even if a pattern has created it.
pub(super) async fn list(request: Request<'_>) -> Reply {
    let broker = broker(&request)?;
    let page = || {
        let queues = broker.queues();
        let queues = queues.iter().map(|(name, stats)| broker_json::topic(name.as_str(), stats));
        json_response(&Vec::from_iter(queues))
    };
    request.handler.page(page).await
}

pub(super) async fn parked(mut request: Request<'_>) -> Reply {
    let queue = queue(&mut request)?;
    let from = request.query.optional("from").map_or(Ok(0), |text| text.parse::<u64>());
    let from = from.map_err(|_| HttpError::bad_request("from is the number of a job"))?;
    let limit = number(&mut request, "limit", DEFAULT_PAGE_JOBS, 1..=MAX_PAGE_JOBS)?;
    let max_payload = number(&mut request, "max_payload", DEFAULT_PAYLOAD, 0..=MAX_PAGE_BYTES)?;
    // One more job shows whether there is a further page.
    let jobs = broker(&request)?.parked_jobs(&queue, from.., limit + 1).map_err(refusal)?;
    let mut bytes = 0;
    let fitting = jobs.iter().take(limit).take_while(|job| {
        bytes += job.payload.len().min(max_payload);
        bytes <= MAX_PAGE_BYTES
    });
    let (listed, rest) = jobs.split_at(fitting.count());
    let page = || {
        json_response(&json::ParkedJobs {
            jobs: listed.iter().map(|job| json::ParkedJob::new(job, max_payload)).collect(),
            next: rest.first().map(|job| job.seq),
        })
    };
    request.handler.page(page).await
}

pub(super) fn retry(mut request: Request<'_>) -> Reply {
    let queue = queue(&mut request)?;
    let jobs = jobs(&mut request)?;
    changed(&queue, "retried parked", broker(&request)?.retry_parked(&queue, jobs))
}

pub(super) fn remove(mut request: Request<'_>) -> Reply {
    let queue = queue(&mut request)?;
    let jobs = jobs(&mut request)?;
    changed(&queue, "removed parked", broker(&request)?.remove_parked(&queue, jobs))
}

pub(super) fn purge(mut request: Request<'_>) -> Reply {
    let queue = queue(&mut request)?;
    changed(&queue, "purged", broker(&request)?.purge(&queue))
}

fn queue(request: &mut Request<'_>) -> Result<TopicName, HttpError> {
    let name: TopicName =
        request.query.required("queue")?.parse().map_err(HttpError::bad_request)?;
    if name.is_pattern() {
        return Err(HttpError::bad_request(format!(
            "'{}' is a pattern; name one of its queues, which `rumormill parked list` and /queues show",
            excerpt(name.as_str())
        )));
    }
    Ok(name)
}

/// Reads the parameter `jobs`. It has no default, so that no mistake removes all jobs.
fn jobs(request: &mut Request<'_>) -> Result<RangeInclusive<u64>, HttpError> {
    let text = request.query.required("jobs")?;
    if text == "all" {
        return Ok(0..=u64::MAX);
    }
    let (first, last) = text.split_once('-').unwrap_or((&text, &text));
    match (first.parse(), last.parse()) {
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err(HttpError::bad_request(format!(
            "'{}' names no jobs; write a number such as 7, a range such as 7-12, or all",
            excerpt(&text)
        ))),
    }
}

fn number(
    request: &mut Request<'_>,
    name: &str,
    default: usize,
    range: RangeInclusive<usize>,
) -> Result<usize, HttpError> {
    let number = request.query.number(name, default)?;
    if range.contains(&number) {
        Ok(number)
    } else {
        Err(HttpError::bad_request(format!("{name} is from {} to {}", range.start(), range.end())))
    }
}

fn changed(queue: &TopicName, done: &str, jobs: Result<u64, QueueError>) -> Reply {
    let jobs = jobs.map_err(refusal)?;
    tracing::info!(topic = %excerpt(queue.as_str()), jobs, "an operator has {done} jobs");
    Ok(json_response(&json::ChangedJobs { queue: queue.to_string(), jobs }))
}

fn refusal(error: QueueError) -> HttpError {
    HttpError::new(StatusCode::NOT_FOUND, error.to_string())
}

const DEFAULT_PAGE_JOBS: usize = 100;
const MAX_PAGE_JOBS: usize = 1_000;
/// Longer payloads are shortened, unless the request sets `max_payload`.
const DEFAULT_PAYLOAD: usize = 1 << 20;
/// A page ends before the job whose payload would exceed this. The first job always fits.
const MAX_PAGE_BYTES: usize = 16 << 20;

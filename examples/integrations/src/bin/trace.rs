//! One OpenTelemetry trace through three nodes: the shop calls the orders, which read a stream of items from
//! the stock. No call and no handler mentions the trace.

use std::time::Duration;

use opentelemetry::{
    Context,
    propagation::{Extractor, Injector, TextMapPropagator},
    trace::{SpanId, TracerProvider},
};
use opentelemetry_sdk::{
    error::OTelSdkResult,
    propagation::TraceContextPropagator,
    trace::{SdkTracerProvider, SpanData, SpanExporter},
};
use rumormill::{
    Admission, Call, CallError, Caller, ItemSender, Never, Node, NodeId, Preset, Protocol,
    StreamCall,
    protocol::{Metadata, Propagator, Protocols},
};
use serde::{Deserialize, Serialize};
use tokio::{sync::mpsc, time::timeout};
use tracing::{Instrument, Level, Span, info_span, instrument};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::{filter::Targets, layer::SubscriberExt, util::SubscriberInitExt};

type Error = Box<dyn std::error::Error>;

/// Carries the current span in the header `traceparent`, and makes it the parent of the handler's span.
struct W3c(TraceContextPropagator);

impl Propagator for W3c {
    fn inject(&self, metadata: &mut Metadata) {
        self.0.inject_context(&Span::current().context(), &mut Carrier(metadata));
    }

    fn extract(&self, metadata: &Metadata, span: &Span) {
        let context = self.0.extract_with_context(&Context::new(), &Carrier(metadata));
        // This fails only if the span is filtered out.
        span.set_parent(context).unwrap_or_default();
    }
}

struct Carrier<M>(M);

impl Injector for Carrier<&mut Metadata> {
    fn set(&mut self, key: &str, value: String) {
        // The call goes on without a header that does not fit.
        self.0.insert(key, &value).unwrap_or_default();
    }
}

impl Extractor for Carrier<&Metadata> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key)
    }

    fn keys(&self) -> Vec<&str> {
        self.0.iter().map(|(key, _)| key).collect()
    }
}

#[derive(Serialize, Deserialize)]
struct Order {
    product: String,
}

impl Call for Order {
    const NAME: &str = "order/1";
    type Reply = u32;
    type Error = String;
}

#[derive(Serialize, Deserialize)]
struct Shelves {
    product: String,
}

impl StreamCall for Shelves {
    const NAME: &str = "shelves/1";
    type Item = u32;
    type Error = Never;
}

#[instrument(skip_all)]
async fn order(stock: (Protocols, NodeId), _: Caller, request: Order) -> Result<u32, String> {
    let (protocols, member) = stock;
    let shelves = protocols.call_stream(member, Shelves { product: request.product });
    let mut shelves = shelves.await.map_err(|error| error.to_string())?;
    let mut available = 0;
    while let Some(count) = shelves.next().await {
        available += count.map_err(|error| error.to_string())?;
    }
    Ok(available)
}

#[instrument(skip_all)]
async fn shelves((): (), _: Shelves, counts: ItemSender<u32>) -> Result<(), CallError<Never>> {
    counts.send(&40).await?;
    Ok(counts.send(&2).await?)
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    for span in checkout().await? {
        println!("{} {}", span.span_context.trace_id(), span.name);
    }
    Ok(())
}

/// Makes one order. Returns the span of the last handler, and all its ancestors.
async fn checkout() -> Result<Vec<SpanData>, Error> {
    let (sender, ended) = mpsc::channel(4096);
    let provider = SdkTracerProvider::builder().with_simple_exporter(Collector(sender)).build();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("shop"));
    let targets = Targets::new()
        .with_target(module_path!(), Level::INFO)
        .with_target("rumormill_protocol", Level::INFO);
    tracing_subscriber::registry().with(layer).with(targets).try_init()?;

    let builder = || {
        let builder = Node::builder("shop", Admission::Open).preset(Preset::Local);
        builder.listen("tcp://127.0.0.1:0").propagator(W3c(TraceContextPropagator::new()))
    };
    let stock = builder().serve(Protocol::stream_calls((), shelves)).start().await?;
    let orders = builder().join_all(stock.addresses()).start().await?;
    orders.serve(Protocol::calls((orders.protocols().clone(), stock.id()), order))?;
    orders.synced().await;
    let shop = builder().join_all(orders.addresses()).start().await?;
    shop.synced().await;

    let call = async { shop.call(orders.id(), Order { product: "apples".into() }).await };
    assert_eq!(call.instrument(info_span!("checkout")).await?, 42);
    tokio::join!(shop.leave(), orders.leave(), stock.leave());
    ancestors("shelves", ended).await
}

/// Waits until the span `name` and its ancestors have ended, and returns them.
async fn ancestors(
    name: &str,
    mut ended: mpsc::Receiver<SpanData>,
) -> Result<Vec<SpanData>, Error> {
    let mut spans = Vec::new();
    let mut line: Vec<SpanData> = Vec::new();
    loop {
        let is_next = |span: &SpanData| match line.last() {
            Some(child) => span.span_context.span_id() == child.parent_span_id,
            None => span.name == name,
        };
        match spans.iter().position(is_next) {
            Some(index) => line.push(spans.swap_remove(index)),
            None => spans.push(timeout(EXPORT_TIMEOUT, ended.recv()).await?.ok_or("no span")?),
        }
        if line.last().is_some_and(|span| span.parent_span_id == SpanId::INVALID) {
            return Ok(line);
        }
    }
}

/// Sends spans to a channel. A real program uses an exporter such as that of `opentelemetry-otlp`.
#[derive(Debug)]
struct Collector(mpsc::Sender<SpanData>);

impl SpanExporter for Collector {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        batch.into_iter().for_each(|span| self.0.try_send(span).unwrap_or_default());
        Ok(())
    }
}

const EXPORT_TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test]
async fn the_spans_of_three_nodes_are_one_trace() -> Result<(), Error> {
    let spans = checkout().await?;
    let names: Vec<_> = spans.iter().map(|span| &*span.name).collect();
    assert_eq!(names, ["shelves", "handle", "order", "handle", "checkout"]);
    let trace = spans[0].span_context.trace_id();
    assert!(spans.iter().all(|span| span.span_context.trace_id() == trace));
    Ok(())
}

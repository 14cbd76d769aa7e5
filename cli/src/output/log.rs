//! Prints log events, such as those of transports, as messages of the program.

use std::{fmt::Debug, sync::OnceLock};

use rumormill_primitives::{EventLimiter, Rate, sync::Mutex};
use serde_json::{Map, Value, json};
use tokio::time::Instant;
use tracing::{
    Event, Level, Metadata, Subscriber,
    field::{Field, Visit},
    level_filters::LevelFilter,
    span::{Attributes, Id, Record},
    subscriber::set_global_default,
};
use tracing_subscriber::{
    Layer, Registry,
    layer::{Context, SubscriberExt},
    registry::{LookupSpan, Scope},
    reload,
};

use super::timestamp;
use crate::output;

/// Prints events up to `max` from now on.
pub(crate) fn init(max: LevelFilter) {
    let (filter, handle) = reload::Layer::new(max);
    let limiter = Mutex::new(EventLimiter::new(MAX_EVENTS));
    let log =
        LogLayer(move |event: &Event<'_>, spans: &[SpanFields]| print(event, spans, &limiter));
    let result = set_global_default(tracing_subscriber::registry().with(filter).with(log));
    result.expect("invariant: this is called once, and nothing else sets a subscriber");
    LEVEL.set(handle).unwrap_or_default();
    #[cfg(feature = "node")]
    rumormill_host::node::count_dropped_lines([
        ("stdout", &output::DROPPED_FROM_STDOUT),
        ("stderr", &output::DROPPED_FROM_STDERR),
    ]);
}

/// Prints events up to `max` from now on.
#[cfg(feature = "node")]
pub(crate) fn set_level(max: LevelFilter) {
    if let Some(level) = LEVEL.get() {
        level.reload(max).unwrap_or_default();
    }
}

/// Parses the name of a level.
pub(crate) fn level(text: &str) -> Result<LevelFilter, String> {
    // `LevelFilter` itself parses numbers, too.
    let level = LEVELS.iter().find(|level| level.to_string() == text);
    level.copied().ok_or_else(|| {
        let names = LEVELS.map(|level| level.to_string());
        format!("write one of {}", names.join(", "))
    })
}

/// Calls a function for each event, with the spans around it, the outermost first.
struct LogLayer<F>(F);

/// The name and the fields of a span.
#[derive(Clone, Debug)]
struct SpanFields {
    name: &'static str,
    fields: Map<String, Value>,
}

impl<S, F> Layer<S> for LogLayer<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    F: Fn(&Event<'_>, &[SpanFields]) + 'static,
{
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let mut fields = Fields::default();
        attributes.record(&mut fields);
        if let Some(span) = context.span(id) {
            span.extensions_mut().insert(SpanFields { name: span.name(), fields: fields.others });
        }
    }

    fn on_record(&self, id: &Id, record: &Record<'_>, context: Context<'_, S>) {
        // Not under the lock of the span: a field may log while it is formatted.
        let mut fields = Fields::default();
        record.record(&mut fields);
        if let Some(span) = context.span(id)
            && let Some(known) = span.extensions_mut().get_mut::<SpanFields>()
        {
            known.fields.extend(fields.others);
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let spans = context.event_scope(event).into_iter().flat_map(Scope::from_root);
        let spans = spans.filter_map(|span| span.extensions().get::<SpanFields>().cloned());
        self.0(event, &spans.collect::<Vec<_>>());
    }
}

/// Prints an event if it is admitted, after the number of those that were not.
fn print(event: &Event<'_>, spans: &[SpanFields], limiter: &Mutex<EventLimiter>) {
    match admit(event.metadata(), LevelFilter::current(), limiter, Instant::now()) {
        None => return,
        Some(0) => (),
        Some(dropped) => print_text(&format!("{dropped} reports were left out")),
    }
    if output::is_json() {
        output::object(object_of(event, spans))
    } else {
        output::stderr_line(&format!("{} {}", timestamp::now(), line_of(event, spans)))
    }
}

/// Admits an event, unless there were too many in this second, or it is a warning of a dependency.
/// Returns how many were left out before it.
///
/// Both hold only up to the level of warnings. There peers must not be able to fill a disk, and
/// a warning says what an operator can do.
fn admit(
    metadata: &Metadata<'_>,
    max: LevelFilter,
    limiter: &Mutex<EventLimiter>,
    now: Instant,
) -> Option<u64> {
    if max > LevelFilter::WARN {
        Some(0)
    } else if is_foreign_warning(metadata) {
        None
    } else {
        limiter.lock().admit(now)
    }
}

/// Prints a message as [`output::note`] does, but never waits.
fn print_text(text: &str) {
    if output::is_json() {
        output::object(output::message_object("info", text))
    } else {
        output::stderr_line(&format!("{} {text}", timestamp::now()))
    }
}

/// Whether this is a warning of the QUIC library. Its warnings are about single packets, which any
/// host can send, and use terms of its code. Its errors are printed.
fn is_foreign_warning(metadata: &Metadata<'_>) -> bool {
    let library = metadata.target().split("::").next().unwrap_or_default();
    *metadata.level() == Level::WARN && ["quinn", "quinn_proto", "quinn_udp"].contains(&library)
}

/// Formats an event as text. The spans around it come last: `conn{node=node1.. remote=..}`.
fn line_of(event: &Event<'_>, spans: &[SpanFields]) -> String {
    let metadata = event.metadata();
    let level = metadata.level();
    let target = metadata.target();
    // Our own warnings are written for operators, to whom the name of a module says nothing.
    let is_for_operators = *level <= Level::WARN && target.starts_with("rumormill");
    let mut line =
        Line(if is_for_operators { level.to_string() } else { format!("{level} from {target}:") });
    event.record(&mut line);
    for SpanFields { name, fields } in spans {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let fields: Vec<_> =
            fields.iter().map(|(name, value)| format!("{name}={}", text(value))).collect();
        line.push(&format!("{name}{{{}}}", fields.join(" ")));
    }
    line.0
}

/// Formats an event as a JSON object.
fn object_of(event: &Event<'_>, spans: &[SpanFields]) -> Value {
    let metadata = event.metadata();
    let mut fields = Fields::default();
    event.record(&mut fields);
    let mut object =
        output::message_object(&metadata.level().as_str().to_ascii_lowercase(), &fields.message);
    object["target"] = metadata.target().into();
    // In an object of their own, since transports choose their names.
    object["fields"] = fields.others.into();
    let spans =
        spans.iter().map(|SpanFields { name, fields }| json!({ "name": name, "fields": fields }));
    object["spans"] = spans.collect();
    object
}

/// An event in one line: shortened, and escaped so that it cannot control a terminal.
struct Line(String);

impl Line {
    fn push(&mut self, text: &str) {
        let room = MAX_EVENT_LEN.saturating_sub(self.0.len());
        self.0.push(' ');
        for letter in text.chars().take(room) {
            match letter {
                '"' | '\'' | '\\' => self.0.push(letter),
                _ => self.0.extend(letter.escape_debug()),
            }
        }
    }
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        match field.name() {
            "message" => self.push(&format!("{value:?}")),
            name => self.push(&format!("{name}={value:?}")),
        }
    }
}

/// The fields of an event or a span, shortened.
struct Fields {
    message: String,
    others: Map<String, Value>,
    room: usize,
}

impl Default for Fields {
    fn default() -> Self {
        Self { message: String::new(), others: Map::new(), room: MAX_EVENT_LEN }
    }
}

impl Fields {
    fn take(&mut self, field: &Field, text: &str) {
        let text: String = text.chars().take(self.room).collect();
        self.room -= text.chars().count();
        match field.name() {
            "message" => self.message = text,
            name => drop(self.others.insert(name.into(), text.into())),
        }
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.take(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.take(field, value);
    }
}

/// Changes the level up to which events are printed.
static LEVEL: OnceLock<reload::Handle<LevelFilter, Registry>> = OnceLock::new();
const LEVELS: [LevelFilter; 6] = [
    LevelFilter::OFF,
    LevelFilter::ERROR,
    LevelFilter::WARN,
    LevelFilter::INFO,
    LevelFilter::DEBUG,
    LevelFilter::TRACE,
];
/// The events that are printed, unless the operator asked for more than warnings.
const MAX_EVENTS: Rate = Rate::per_second(10, 10);
/// The length of an event, before it is escaped.
const MAX_EVENT_LEN: usize = 1000;

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use super::*;

    #[test]
    fn an_event_is_one_printable_line_of_bounded_length() {
        let mut line = Line("WARN from a:".into());
        line.push("it's \"quoted\"\n\u{1b}[2J\u{202e}é");
        assert_eq!(line.0, r#"WARN from a: it's "quoted"\n\u{1b}[2J\u{202e}é"#);
        for _ in 0..100 {
            line.push(&"\0".repeat(1 << 20));
        }
        assert!(line.0.len() < 10 * MAX_EVENT_LEN, "{}", line.0.len());
    }

    #[test]
    fn events_have_the_fields_of_the_spans_around_them() {
        let lines = Arc::<Mutex<Vec<String>>>::default();
        let recorded = lines.clone();
        let log = LogLayer(move |event: &Event<'_>, spans: &[SpanFields]| {
            let json = &object_of(event, spans)["spans"];
            recorded.lock().push(format!("{} {json}", line_of(event, spans)));
        });
        tracing::subscriber::with_default(tracing_subscriber::registry().with(log), || {
            let outer = tracing::info_span!("conn", node = "a", rtt = tracing::field::Empty);
            outer.in_scope(|| {
                outer.record("rtt", 7);
                let inner = tracing::info_span!("frame", number = 1);
                drop(inner.clone());
                inner.in_scope(|| tracing::info!("inside"));
                tracing::info!(parent: None, "alone");
            });
            tracing::info!("outside");
        });
        let lines = lines.lock().join("\n");
        let from = format!("INFO from {}:", module_path!());
        let spans = r#"[{"fields":{"node":"a","rtt":"7"},"name":"conn"},{"fields":{"number":"1"},"name":"frame"}]"#;
        assert_eq!(
            lines,
            format!(
                "{from} inside conn{{node=a rtt=7}} frame{{number=1}} {spans}\n{from} alone []\n{from} outside []"
            )
        );
    }

    #[test]
    fn ten_warnings_a_second_are_admitted_and_the_others_are_counted() {
        let log = LogLayer(|event: &Event<'_>, _: &[SpanFields]| {
            let (limiter, start) = (Mutex::new(EventLimiter::new(MAX_EVENTS)), Instant::now());
            let admit = |max, now| admit(event.metadata(), max, &limiter, now);
            assert_eq!((0..100).filter_map(|_| admit(LevelFilter::WARN, start)).count(), 10);
            assert_eq!(admit(LevelFilter::INFO, start), Some(0), "the operator has asked for all");
            assert_eq!(admit(LevelFilter::WARN, start + Duration::from_secs(1)), Some(90));
        });
        let subscriber = tracing_subscriber::registry().with(log);
        tracing::subscriber::with_default(subscriber, || tracing::warn!("again"));
    }

    #[test]
    fn warnings_of_the_quic_library_are_told_from_others() {
        let found = Arc::<Mutex<Vec<bool>>>::default();
        let recorded = found.clone();
        let log = LogLayer(move |event: &Event<'_>, _: &[SpanFields]| {
            recorded.lock().push(is_foreign_warning(event.metadata()));
        });
        tracing::subscriber::with_default(tracing_subscriber::registry().with(log), || {
            tracing::warn!(target: "quinn_proto::connection", "illegal packet");
            tracing::error!(target: "quinn::endpoint", "I/O error");
            tracing::warn!(target: "rumormill_transport_quic::udp_socket", "not sent");
            tracing::warn!(target: "quinnipiac", "a transport of another author");
        });
        assert_eq!(*found.lock(), [true, false, false, false]);
    }

    #[test]
    fn levels_are_parsed_by_name() {
        let names = ["off", "error", "warn", "info", "debug", "trace"];
        assert_eq!(names.map(level), LEVELS.map(Ok));
        let refused = Err("write one of off, error, warn, info, debug, trace".into());
        assert_eq!(["Warn", "3"].map(level), [refused.clone(), refused]);
    }
}

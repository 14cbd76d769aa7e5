//! The metrics of the process, by the names that Prometheus' own client libraries use, and of its
//! last reload.

use std::{
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rumormill_primitives::sync::Mutex;

use super::{Family, families, page};

/// Returns the metrics in the text format of Prometheus.
///
/// A metric that the system does not tell has no sample, since a 0 would be wrong.
pub(crate) fn process_page() -> String {
    page(PROCESS, &Process::current())
}

/// Adds the lines that the program has dropped from each of its streams to the metrics.
pub fn count_dropped_lines(streams: [(&'static str, &'static AtomicU64); 2]) {
    DROPPED_LINES.set(streams).unwrap_or_default();
}

static DROPPED_LINES: OnceLock<[(&str, &AtomicU64); 2]> = OnceLock::new();
static LAST_RELOAD: Mutex<Option<LastReload>> = Mutex::new(None);

/// A reload of a node's configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LastReload {
    /// When it ended.
    pub at: SystemTime,
    /// Whether the configuration was applied.
    pub is_applied: bool,
}

/// The process at one moment.
#[derive(Debug, Default)]
pub(crate) struct Process {
    pub(crate) cpu: Option<Duration>,
    pub(crate) open_descriptors: Option<u64>,
    pub(crate) max_descriptors: Option<u64>,
    pub(crate) resident_memory: Option<u64>,
    pub(crate) virtual_memory: Option<u64>,
    pub(crate) threads: Option<u64>,
    pub(crate) started: Option<SystemTime>,
    pub(crate) uptime: Option<Duration>,
    pub(crate) last_reload: Option<LastReload>,
}

pub(crate) const PROCESS: &[Family<Process>] = families! { |process|
    /// User and system CPU time that the process has used.
    Counter "process_cpu_seconds_total" => process.cpu.map(|time| time.as_secs_f64());
    /// Open file descriptors.
    Gauge "process_open_fds" => process.open_descriptors;
    /// The limit of open file descriptors.
    Gauge "process_max_fds" => process.max_descriptors;
    /// Memory of the process that is in RAM.
    Gauge "process_resident_memory_bytes" => process.resident_memory;
    /// Address space of the process.
    Gauge "process_virtual_memory_bytes" => process.virtual_memory;
    /// Threads of the process.
    Gauge "process_threads" => process.threads;
    /// When the process started, in seconds since 1970.
    Gauge "process_start_time_seconds" => process.started.map(unix_seconds);
    /// How long the process has run.
    Gauge "process_uptime_seconds" => process.uptime.map(|time| time.as_secs_f64());
    /// 1 if the last reload of the configuration in this process was applied; 0 if it was refused, and
    /// nothing has changed. No sample before the first reload.
    Gauge "rumormill_config_last_reload_successful" => process.last_reload.map(|last| last.is_applied);
    /// When that reload ended, in seconds since 1970.
    Gauge "rumormill_config_last_reload_timestamp_seconds" =>
        process.last_reload.map(|last| unix_seconds(last.at));
    /// Lines that the program has dropped because stdout or stderr was not read. A node in a program of
    /// your own has no such series.
    Counter "rumormill_output_lines_dropped_total" ["stream"] =>
        DROPPED_LINES.get().map(|streams| streams.map(|(stream, count)| (stream, count.load(Relaxed))));
};

fn unix_seconds(at: SystemTime) -> f64 {
    at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

impl LastReload {
    /// Records that a reload has ended now, for the metrics of this process. A [`Node`](crate::Node) does so
    /// itself; call this for a [`BrokerServer`](crate::broker_server::BrokerServer).
    pub fn record(is_applied: bool) -> Self {
        let last = Self { at: SystemTime::now(), is_applied };
        *LAST_RELOAD.lock() = Some(last);
        last
    }
}

impl Process {
    pub(crate) fn current() -> Self {
        let last_reload = *LAST_RELOAD.lock();
        #[cfg(target_os = "linux")]
        let process = linux::read();
        #[cfg(not(target_os = "linux"))]
        let process = Self::default();
        Self { last_reload, ..process }
    }
}

#[cfg(target_os = "linux")]
mod linux {
    use std::{
        fs,
        sync::OnceLock,
        time::{Duration, SystemTime},
    };

    use rustix::{
        param::{clock_ticks_per_second, page_size},
        process::{Resource, getrlimit},
        time::{ClockId, clock_gettime},
    };

    use super::Process;

    /// What `/proc/self/stat` tells. See proc_pid_stat(5).
    #[derive(Debug, PartialEq, Eq)]
    pub(super) struct Stat {
        /// User and system time, in ticks.
        pub(super) cpu: u64,
        pub(super) threads: u64,
        /// The time from the boot to the start of the process, in ticks.
        pub(super) started: u64,
        pub(super) virtual_bytes: u64,
        pub(super) resident_pages: u64,
    }

    pub(super) fn read() -> Process {
        let stat = fs::read_to_string("/proc/self/stat").ok();
        let stat = stat.as_deref().and_then(parse_stat);
        let uptime = stat.as_ref().and_then(uptime);
        Process {
            cpu: stat.as_ref().map(|stat| ticks(stat.cpu)),
            open_descriptors: open_descriptors(),
            max_descriptors: getrlimit(Resource::Nofile).current,
            resident_memory: stat.as_ref().map(|stat| stat.resident_pages * page_size() as u64),
            virtual_memory: stat.as_ref().map(|stat| stat.virtual_bytes),
            threads: stat.as_ref().map(|stat| stat.threads),
            started: uptime.and_then(start_time),
            uptime,
            last_reload: None,
        }
    }

    /// Parses the fields behind the name of the program, which may have spaces and parentheses.
    pub(super) fn parse_stat(stat: &str) -> Option<Stat> {
        let (_, fields) = stat.rsplit_once(')')?;
        let fields: Vec<_> = fields.split_whitespace().collect();
        // The manual counts from 1, and these begin with its third field.
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        Some(Stat {
            cpu: field(14)?.checked_add(field(15)?)?,
            threads: field(20)?,
            started: field(22)?,
            virtual_bytes: field(23)?,
            resident_pages: field(24)?,
        })
    }

    fn ticks(count: u64) -> Duration {
        Duration::from_secs_f64(count as f64 / clock_ticks_per_second() as f64)
    }

    fn uptime(stat: &Stat) -> Option<Duration> {
        let now = clock_gettime(ClockId::Boottime);
        let now = Duration::new(now.tv_sec.try_into().ok()?, now.tv_nsec.try_into().ok()?);
        Some(now.saturating_sub(ticks(stat.started)))
    }

    /// Returns when the process started. It is computed once, so that it stays the same when the
    /// system's clock is set.
    fn start_time(uptime: Duration) -> Option<SystemTime> {
        static STARTED: OnceLock<Option<SystemTime>> = OnceLock::new();
        *STARTED.get_or_init(|| SystemTime::now().checked_sub(uptime))
    }

    fn open_descriptors() -> Option<u64> {
        let directory = "/proc/self/fd";
        // Linux tells the number as the size of the directory since 6.2, and 0 before.
        let size = fs::metadata(directory).ok()?.len();
        if size > 0 {
            return Some(size);
        }
        // One of the entries is that of the directory itself, which is open only now.
        Some((fs::read_dir(directory).ok()?.count() as u64).saturating_sub(1))
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_program_does_not_shift_its_numbers() {
        let stat = "42 (a) b (c) S 1 42 42 0 -1 4194560 100 0 0 0 7 5 0 0 20 0 3 0 900 4096 2 18446744073709551615 1 1";
        let expected = linux::Stat {
            cpu: 12,
            threads: 3,
            started: 900,
            virtual_bytes: 4096,
            resident_pages: 2,
        };
        assert_eq!(linux::parse_stat(stat), Some(expected));
        assert_eq!(linux::parse_stat("42 (a"), None);
        assert_eq!(linux::parse_stat("42 (a) S 1"), None);
    }

    #[test]
    fn linux_tells_everything_about_this_process() {
        let process = Process::current();
        let started = process.started.expect("a start");
        let since = SystemTime::now().duration_since(started).expect("a start in the past");
        let uptime = process.uptime.expect("an uptime");
        assert!(since < uptime + Duration::from_secs(60), "{since:?} {uptime:?}");
        assert!(process.resident_memory <= process.virtual_memory, "{process:?}");
        assert!(Some(1 << 20) < process.resident_memory, "{process:?}");
        assert!(Some(3) <= process.open_descriptors && Some(2) <= process.threads, "{process:?}");
        assert!(process.open_descriptors <= process.max_descriptors, "{process:?}");
        assert!(process.cpu.is_some_and(|cpu| cpu < uptime * 1000), "{process:?}");
    }

    #[test]
    fn what_the_system_does_not_tell_has_no_sample() {
        let page = page(PROCESS, &Process::default());
        assert!(page.lines().all(|line| line.starts_with('#')), "{page}");
    }
}

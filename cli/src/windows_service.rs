//! Runs the program as a Windows service.

use std::{
    ffi::OsString,
    process::ExitCode,
    sync::{Arc, OnceLock},
    time::Duration,
};

use tokio::sync::Notify;
use windows_service::{
    define_windows_service,
    service::{
        ServiceControl, ServiceControlAccept, ServiceExitCode, ServiceState, ServiceStatus,
        ServiceType,
    },
    service_control_handler::{self, ServiceControlHandlerResult, ServiceStatusHandle},
    service_dispatcher,
};

/// Runs `program` until it ends. Returns false at once if no service manager has started the process.
pub(crate) fn run(program: fn() -> ExitCode) -> bool {
    PROGRAM.set(program).unwrap_or_default();
    service_dispatcher::start(NAME, system_entry).is_ok()
}

/// Waits until the service manager asks the service to stop. Cancel-safe.
pub(crate) async fn stop_requested() {
    STOP.notified().await;
}

define_windows_service!(system_entry, service_main);

/// The system calls this in a thread of its own. Its arguments are those of the start; the program uses
/// those of its process.
fn service_main(_: Vec<OsString>) {
    let handle = Arc::new(OnceLock::new());
    let handle_of_control = handle.clone();
    let on_control = move |control| match control {
        ServiceControl::Interrogate => ServiceControlHandlerResult::NoError,
        ServiceControl::Shutdown | ServiceControl::Stop => {
            report(handle_of_control.get(), ServiceState::StopPending, ExitCode::SUCCESS);
            STOP.notify_one();
            ServiceControlHandlerResult::NoError
        }
        _ => ServiceControlHandlerResult::NotImplemented,
    };
    let Ok(registered) = service_control_handler::register(NAME, on_control) else { return };
    let handle = handle.get_or_init(|| registered);
    report(Some(handle), ServiceState::Running, ExitCode::SUCCESS);
    let exit_code = PROGRAM.get().map_or(ExitCode::FAILURE, |program| program());
    report(Some(handle), ServiceState::Stopped, exit_code);
}

/// Reports a state to the service manager. If that fails, there is no other place to say so.
fn report(handle: Option<&ServiceStatusHandle>, state: ServiceState, exit_code: ExitCode) {
    let is_running = state == ServiceState::Running;
    let stop_and_shutdown = ServiceControlAccept::STOP | ServiceControlAccept::SHUTDOWN;
    let has_failed = exit_code != ExitCode::SUCCESS;
    let status = ServiceStatus {
        service_type: ServiceType::OWN_PROCESS,
        current_state: state,
        controls_accepted: if is_running {
            stop_and_shutdown
        } else {
            ServiceControlAccept::empty()
        },
        exit_code: if has_failed {
            ServiceExitCode::ServiceSpecific(1)
        } else {
            ServiceExitCode::NO_ERROR
        },
        checkpoint: 0,
        wait_hint: if state == ServiceState::StopPending { STOP_HINT } else { Duration::ZERO },
        process_id: None,
    };
    if let Some(handle) = handle {
        handle.set_service_status(status).unwrap_or_default();
    }
}

static PROGRAM: OnceLock<fn() -> ExitCode> = OnceLock::new();
static STOP: Notify = Notify::const_new();
/// A service with a process of its own may have any name.
const NAME: &str = "rumormill";
/// How long a stop may take before the service manager warns.
const STOP_HINT: Duration = Duration::from_secs(30);

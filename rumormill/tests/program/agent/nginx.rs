//! A real nginx whose upstreams follow `rumormill watch`.

use std::{
    collections::BTreeSet,
    fs,
    io::{self, BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    os::unix::net::UnixStream,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use rustix::process::Signal;

use super::{Agent, has_ended, has_tool, python_example, wait_until};
use crate::program::{
    node::daemon::{Daemon, DaemonCommand},
    process::DEADLINE,
};

#[test]
fn a_rolling_restart_fails_no_request_and_a_killed_node_is_out_of_the_list() {
    if !has_tool("nginx", "-v") || !has_tool("python3", "--version") {
        return;
    }
    let balancer = Agent::start("balancer", None, &[]);
    let mut backends: Vec<_> = (0..3).map(|_| Backend::start(&balancer)).collect();
    balancer.wait_for_ready(4);
    let mut nginx = Nginx::start(&balancer);
    let script = python_example("write_upstreams.py");
    let watch = ["watch", "--tag", "role=web", "--", "python3", &script, &balancer.path("servers")];
    let reload = ["nginx", "-e", "stderr", "-c", &balancer.path("nginx.conf"), "-s", "reload"];
    let _watch = balancer.command(&watch).args(&reload).start();
    nginx.wait_for_upstreams(&balancer, &backends);

    let socket = nginx.socket.clone();
    let load = Repeating::start(move |ports: &mut BTreeSet<u16>| {
        let response = get(&socket).expect("nginx accepts");
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        ports.insert(response.lines().last().and_then(|it| it.parse().ok()).expect("a port"));
        thread::sleep(Duration::from_millis(2));
    });
    for _ in 0..backends.len() {
        let old = backends.remove(0);
        assert_eq!(old.agent.run(&["drain"]).code, Some(0));
        nginx.wait_for_upstreams(&balancer, &backends);
        assert_eq!(old.agent.run(&["leave"]).code, Some(0));
        drop(old);
        backends.push(Backend::start(&balancer));
        nginx.wait_for_upstreams(&balancer, &backends);
    }
    assert!(load.stop().len() > backends.len(), "the new backends have got requests");

    drop(backends.remove(0));
    nginx.wait_for_upstreams(&balancer, &backends);
    for _ in 0..10 {
        assert!(get(&nginx.socket).unwrap().starts_with("HTTP/1.1 200"));
    }
}

/// A web server that replies with its port, and its node. Dropping it kills both.
struct Backend {
    agent: Agent,
    port: u16,
    server: Repeating<()>,
}

/// nginx with one worker. It tries no second upstream, so each request to a stopped one fails.
struct Nginx {
    process: Option<Daemon>,
    socket: String,
    worker: String,
}

/// A thread that repeats a step, and collects a result.
struct Repeating<T> {
    is_stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<T>>,
}

impl Backend {
    fn start(seed: &Agent) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener.local_addr().expect("bound").port();
        let server = Repeating::start(move |()| {
            let (mut stream, _) = listener.accept().expect("a conn");
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            lines.take_while(|line| !line.is_empty()).for_each(drop);
            write!(stream, "HTTP/1.0 200 OK\r\n\r\n{port}").unwrap_or_default();
        });
        let tags = ["--tag", "role=web", "--tag", &format!("port={port}")];
        Self { agent: Agent::start(&format!("web-{port}"), Some(seed), &tags), port, server }
    }
}

impl Drop for Backend {
    fn drop(&mut self) {
        self.server.is_stopped.store(true, SeqCst);
        // This ends its wait for a conn.
        drop(TcpStream::connect(("127.0.0.1", self.port)));
    }
}

impl Nginx {
    fn start(agent: &Agent) -> Self {
        let files = agent.path("");
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|name| format!("{name}_temp_path {files}{name};"))
            .concat();
        let configuration = format!(
            "daemon off; pid {files}pid; error_log stderr crit; events {{}}
             http {{
               access_log off; {temporary}
               upstream web {{ include {files}servers; }}
               server {{
                 listen unix:{files}nginx.sock; add_header Worker $pid always;
                 location / {{ proxy_pass http://web; proxy_next_upstream off; }}
               }}
             }}"
        );
        fs::write(agent.path("nginx.conf"), configuration).expect("a file");
        fs::write(agent.path("servers"), "server 127.0.0.1:1 down;").expect("a file");
        let mut command = Command::new("nginx");
        command.args(["-e", "stderr", "-c", &agent.path("nginx.conf")]);
        let process = Some(DaemonCommand::of(command).start());
        let mut nginx = Self { process, socket: agent.path("nginx.sock"), worker: String::new() };
        wait_until(|| get(&nginx.socket).is_ok());
        nginx.note_worker();
        nginx
    }

    /// Waits until the file has just these servers, and the worker with the former ones has ended.
    fn wait_for_upstreams(&mut self, agent: &Agent, backends: &[Backend]) {
        let expected: BTreeSet<_> =
            backends.iter().map(|backend| format!("server 127.0.0.1:{};", backend.port)).collect();
        let servers = || fs::read_to_string(agent.path("servers")).expect("a file");
        wait_until(|| servers().lines().map(String::from).collect::<BTreeSet<_>>() == expected);
        wait_until(|| has_ended(&self.worker));
        self.note_worker();
    }

    fn note_worker(&mut self) {
        let response = get(&self.socket).expect("nginx accepts");
        let worker = response.lines().find_map(|line| line.strip_prefix("Worker: "));
        self.worker = worker.expect("the header").into();
    }
}

impl Drop for Nginx {
    /// A killed master would leave its worker behind.
    fn drop(&mut self) {
        if let Some(process) = self.process.take() {
            process.signal(Signal::TERM);
            process.finish();
        }
    }
}

impl<T: Default + Send + 'static> Repeating<T> {
    fn start(mut step: impl FnMut(&mut T) + Send + 'static) -> Self {
        let is_stopped = Arc::<AtomicBool>::default();
        let has_to_stop = is_stopped.clone();
        let thread = thread::spawn(move || {
            let mut result = T::default();
            while !has_to_stop.load(SeqCst) {
                step(&mut result);
            }
            result
        });
        Self { is_stopped, thread: Some(thread) }
    }

    fn stop(mut self) -> T {
        self.is_stopped.store(true, SeqCst);
        self.thread.take().and_then(|thread| thread.join().ok()).expect("no step has failed")
    }
}

fn get(socket: &str) -> io::Result<String> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(DEADLINE))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

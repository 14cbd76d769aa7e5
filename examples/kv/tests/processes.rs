//! Three processes, used over HTTP.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

/// A process, killed on drop.
struct Process {
    child: Child,
    http: String,
    addr: String,
}

#[test]
fn a_value_is_written_at_one_node_and_read_at_the_others() {
    let first = Process::start(&[]);
    assert!(first.request("GET", "").starts_with("HTTP/1.1 503"), "one node is no quorum");
    let others = [Process::start(&[&first.addr]), Process::start(&[&first.addr])];
    others[0].retry("PUT", "hello", |response| response.starts_with("HTTP/1.1 204"));
    others[1].retry("GET", "", |response| response.ends_with("\r\n\r\nhello"));
    first.retry("DELETE", "", |response| response.starts_with("HTTP/1.1 204"));
    others[0].retry("GET", "", |response| response.starts_with("HTTP/1.1 404"));
    assert!(first.request("POST", "").starts_with("HTTP/1.1 405"));
}

impl Process {
    fn start(join: &[&str]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kv"));
        command.args(["127.0.0.1:0", "tcp://127.0.0.1:0"]).args(join).stdout(Stdio::piped());
        let mut process =
            Self { child: command.spawn().unwrap(), http: String::new(), addr: String::new() };
        let mut line = String::new();
        BufReader::new(process.child.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        let (http, addr) = line.trim().trim_start_matches("http://").split_once(' ').unwrap();
        (process.http, process.addr) = (http.into(), addr.into());
        process
    }

    fn request(&self, method: &str, body: &str) -> String {
        let (mut socket, mut response) = (TcpStream::connect(&self.http).unwrap(), String::new());
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let head = format!("{method} /greeting HTTP/1.1\r\nHost: kv\r\nConnection: close");
        socket
            .write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())
            .unwrap();
        socket.read_to_string(&mut response).unwrap();
        response
    }

    /// Repeats a request until its response is the expected one, for a minute or more.
    fn retry(&self, method: &str, body: &str, is_expected: impl Fn(&str) -> bool) {
        for _ in 0..1200 {
            if is_expected(&self.request(method, body)) {
                return;
            }
            thread::sleep(Duration::from_millis(50));
        }
        panic!("{method}: {}", self.request(method, body));
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

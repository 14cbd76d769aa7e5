//! The live page, as the node and `rumormill dashboard` serve it.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
};

use rustix::process::Signal;
use tokio::task::spawn_blocking;

use crate::program::{
    admin::{AdminNode, TOKEN, by_tcp},
    process::{DEADLINE, Process},
};

/// Sends a request with these headers, and returns its conn.
fn request(addr: SocketAddr, line: &str, headers: &[&str]) -> TcpStream {
    let mut stream = TcpStream::connect(addr).expect("a conn");
    stream.set_read_timeout(Some(DEADLINE)).expect("a deadline");
    let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    let request = format!("{line} HTTP/1.1\r\nConnection: close\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).expect("a request");
    stream
}

/// Sends a request with these headers, and returns the whole response.
fn send(addr: SocketAddr, line: &str, headers: &[&str]) -> String {
    let mut response = String::new();
    request(addr, line, headers).read_to_string(&mut response).expect("a response in UTF-8");
    response
}

fn status(response: &str) -> &str {
    response.split(' ').nth(1).unwrap_or("none")
}

fn header<'a>(response: &'a str, name: &str) -> Option<&'a str> {
    let (head, _) = response.split_once("\r\n\r\n")?;
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_admin_port_serves_the_page_to_browsers_but_no_data_without_the_token() {
    let configure = |builder, directory: &_| {
        by_tcp(builder, directory).set("admin.origins", "https://ops.example")
    };
    let node = AdminNode::start_with("page", None, configure).await;
    let addr = node.node.operator().admin_tcp().expect("a port");
    let checks = spawn_blocking(move || {
        let page = send(addr, "GET /", &["Host: node"]);
        assert!(status(&page) == "200" && page.contains("page/main.js"), "{page}");
        let policy = header(&page, "content-security-policy").expect("a policy");
        assert!(policy.starts_with("default-src 'none'; script-src 'self';"), "{policy}");
        assert_eq!(status(&send(addr, "GET /page/main.js", &["Host: node"])), "200");
        assert_eq!(status(&send(addr, "GET /process", &["Host: node"])), "401");
        assert_eq!(status(&send(addr, "POST /", &["Host: node"])), "401");

        let token = format!("Authorization: Bearer {TOKEN}");
        let process = send(addr, "GET /process", &["Host: node", &token]);
        assert!(process.contains(r#""kind":"node""#), "{process}");
        let allowed = ["Host: node", "Origin: https://ops.example"];
        let asked = send(addr, "OPTIONS /members", &allowed);
        let origin = |response| header(response, "access-control-allow-origin").map(str::to_owned);
        assert_eq!((status(&asked), origin(&asked)), ("204", Some("https://ops.example".into())));
        let members = send(addr, "GET /members", &[&allowed[..], &[&token]].concat());
        assert_eq!((status(&members), origin(&members)), ("200", origin(&asked)));
        let foreign = ["Host: node", "Origin: https://evil.example", &token];
        assert_eq!(origin(&send(addr, "GET /members", &foreign)), None);
        assert_eq!(status(&send(addr, "OPTIONS /members", &foreign[..2])), "401");
    });
    checks.await.expect("all checks pass");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dashboard_opens_once_and_only_for_its_own_page() {
    let node = AdminNode::start("shown", None).await;
    let socket = node.socket.to_str().expect("a path in ASCII").to_owned();
    let checks = spawn_blocking(move || {
        let program = Process::start(&["dashboard", "--admin", &socket, "--view", &socket]);
        let url = program.line();
        let (addr, open) =
            url.strip_prefix("http://").and_then(|it| it.split_once('/')).expect("a URL");
        let host = format!("Host: {addr}");
        let addr: SocketAddr = addr.parse().expect("an address");
        let open = format!("GET /{open}");
        assert_eq!(status(&send(addr, &open, &["Host: evil.example"])), "403");
        let opened = send(addr, &open, &[&host]);
        let cookie = header(&opened, "set-cookie").expect("a cookie");
        assert!(cookie.ends_with("; HttpOnly; SameSite=Strict"), "{cookie}");
        assert_eq!(status(&send(addr, &open, &[&host])), "403", "it opens once");

        let (cookie, rest) = cookie.split_once("; Path=").expect("a path");
        let (folder, _) = rest.split_once(';').expect("more");
        let cookie = format!("Cookie: {cookie}");
        let get = |path: &str| send(addr, &format!("GET {folder}{path}"), &[&host, &cookie]);
        assert!(get("").contains("page/main.js"));
        assert!(get("members").contains(r#""name":"shown""#));
        assert!(get("views/0").contains(r#""name":"shown""#));
        assert!(get("metrics").contains("rumormill_ready 1"));
        let events = request(addr, &format!("GET {folder}events"), &[&host, &cookie]);
        let mut lines = BufReader::new(events).lines();
        assert!(
            lines.any(|line| line.expect("a heartbeat in time") == " "),
            "the stream has ended"
        );
        drop(lines);
        for path in ["brokers", "views/1", "nothing"] {
            assert_eq!(status(&get(path)), "404", "{path}");
        }
        assert_eq!(status(&send(addr, &format!("GET {folder}members"), &[&host])), "403");
        let post = |path: &str, more: &[&str]| {
            send(addr, &format!("POST {folder}{path}"), &[&[&*host, &cookie], more].concat())
        };
        assert_eq!(status(&post("leave", &[])), "403", "no page has sent it");
        assert_eq!(status(&post("leave", &["Origin: http://evil.example"])), "403");
        let own = format!("Origin: http://{addr}");
        assert_eq!(status(&post("broadcast", &[&own])), "404", "the page does not need it");
        assert_eq!(status(&post("reload", &[&own])), "501", "the node's answer");
        program.signal(Signal::INT);
        assert_eq!(program.finish().code, Some(0));
    });
    checks.await.expect("all checks pass");
    assert!(node.node.operator().is_ready());
}

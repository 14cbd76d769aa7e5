//! No error and no text of an address shows a password.

use rumormill_primitives::passwords::{hide_login, hide_password, hide_passwords};
use rumormill_transport_api::{Addr, HostPort, excerpt};

#[test]
fn all_up_to_the_last_at_sign_is_hidden() {
    for (pattern, shown) in [
        ("nats://bob:*@hub:7422", "nats://(hidden)@hub:7422"),
        ("nats://*@hub", "nats://(hidden)@hub"),
        ("own://*@hub", "own://(hidden)@hub"),
        ("nats://a:*@one,nats://b:*@two", "nats://(hidden)@two"),
        ("ws://a:1?proxy=http://bob:*@proxy:3128&b=c", "ws://(hidden)@proxy:3128&b=c"),
        ("ws://a:1?proxy=http%3A%2F%2Fbob%3A*%40proxy", "ws://(hidden)%40proxy"),
        ("ws://a:1?proxy=http://bob%253A*%2540proxy", "ws://(hidden)%2540proxy"),
        ("http%3A%2F%2F*%40proxy", "(hidden)%40proxy"),
        ("bob:*@proxy", "(hidden)@proxy"),
    ] {
        for password in ["hunter2", "hü%40nter", "hun@ter", "12/ab", "12?a=b", "a b\"#://c"] {
            assert_eq!(hide_password(&pattern.replace('*', password)), shown);
        }
    }
    assert_eq!(hide_login("token@hub"), "(hidden)@hub");
    assert_eq!(hide_login(r#""token@hub""#), r#""(hidden)@hub""#);
}

#[test]
fn no_error_of_an_address_shows_its_token() {
    for token in ["Xk3vT8", "Xk3vT8/mq9z", "Xk3vT8?mq9z", "bob:Xk3vT8", "bob:12?a=Xk3vT8"] {
        for scheme in ["tcp://", ""] {
            let parsed = format!("{scheme}{token}@localhost").parse::<Addr>();
            let shown = format!("{parsed:?} {:?}", parsed.as_ref().map(HostPort::parse));
            assert!(!shown.contains("Xk3vT8") && !shown.contains("mq9z"), "{shown}");
        }
    }
}

#[test]
fn an_address_is_refused_if_its_password_would_be_split() {
    for pattern in [
        "nats://bob:*@hub:7422",
        "nats://bob:*@hub?a=b",
        "ws://127.0.0.1:1?proxy=http://bob:*@proxy:3128",
        "ws://a:1?b=c&proxy=http://bob:*@proxy&d=e",
        "ws://127.0.0.1:1?proxy=bob:*@proxy:3128",
    ] {
        for password in ["xk3?mq=9z&yw=7v", "xk3/?yw=7v&mq=9z", "xk3@7v?yw=&mq=9z", "?xk3=&mq=9z"] {
            let text = pattern.replace('*', password);
            let error = format!("{:?}", text.parse::<Addr>().expect_err(&text));
            for part in ["xk3", "mq", "9z", "yw", "7v"] {
                assert!(!error.contains(part), "{text}: {error}");
            }
        }
    }
}

#[test]
fn no_option_is_named_that_may_be_a_part_of_a_password() {
    let nested = "ws://a:1?proxy=http://bob:12&mq=9z@proxy".parse::<Addr>().unwrap_err();
    let addr: Addr = "ws://bob:12?mq=9z@host".parse().unwrap();
    let shown = format!("{nested:?} {addr:?} {:?}", addr.options().check(&[]));
    assert!(!shown.contains("mq") && !shown.contains("9z"), "{shown}");
}

#[test]
fn options_may_have_an_at_sign() {
    for text in [
        "stdio://ssh?args=bob@host:22",
        "stdio://C:/bin/ssh.exe?args=bob@host",
        "unix:///run/a:b?owner=bob@host",
        "nats://hub:7422?name=edge@site",
        "own://10.0.0.1:1?via=bob@jump:22",
        "own://[::1]:1?via=bob@jump:22",
        "own://a:1?a=b:c&name=bob@example.com",
        "own://a:b?name=bob%40example.com",
        "wss://gw.example:443?proxy=http://p:3128&ca=/etc/ops@corp/ca.pem",
        "own://a?name=bob@example.com&a=http://b:c",
    ] {
        let addr: Addr = text.parse().expect(text);
        assert_eq!(addr.to_string().parse::<Addr>().expect(text), addr);
    }
}

#[test]
fn other_texts_stay() {
    for text in [
        "unix://@name",
        "app@host:1",
        "/run/credentials/broker@a.service/hub",
        "tcp://a:1 refuses bob@example.com",
        r#"{"address":"tcp://a:1","name":"a@b"}"#,
    ] {
        assert_eq!(hide_passwords(text), text);
    }
}

#[test]
fn errors_and_debug_forms_of_addresses_show_no_password() {
    let long = format!("tcp://bob:{}@host:1", "hunter2".repeat(20));
    assert_eq!(excerpt(&long), "tcp://(hidden)@host:1");
    for password in ["hunter2", "a?hunter2", "a hunter2", "%hunter2", "a/hunter2"] {
        for host in ["host", "host:1", "[::1]:1"] {
            let parsed = format!("tcp://bob:{password}@{host}").parse::<Addr>();
            let error = parsed.as_ref().ok().map(HostPort::parse);
            let shown = format!("{parsed:?} {error:?}");
            assert!(!shown.contains("hunter2"), "{shown}");
        }
    }
    let addr: Addr = "ws://a:1?proxy=http://bob:hunter2@proxy".parse().unwrap();
    assert!(!format!("{addr:?} {:?}", addr.options()).contains("hunter2"));
    assert_eq!(addr.to_string().parse::<Addr>().unwrap(), addr);
}

//! Tests connecting to a service through an HTTP proxy.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    sync::mpsc::{Receiver, Sender, channel},
    thread,
};

use crate::support::{CommandOutput, TestUser, open_service};

/// Starts a proxy that tunnels every request to `node`, whatever the requested target. Requests without the right
/// credentials get a 407 challenge (RFC 9110 section 15.5.8).
fn proxy(node: &str) -> (u16, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let (requests, asked) = channel();
    let node = node.trim_start_matches("https://").to_owned();
    thread::spawn(move || {
        for client in listener.incoming() {
            let node = node.clone();
            let requests = requests.clone();
            thread::spawn(move || serve(client.unwrap(), &node, &requests));
        }
    });
    (port, asked)
}

fn serve(mut client: TcpStream, node: &str, requests: &Sender<String>) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        client.read_exact(&mut byte).unwrap();
        head.push(byte[0]);
    }
    let head = String::from_utf8(head).unwrap();
    let is_allowed = head.contains("Proxy-Authorization: Basic YWRhOmh1bnRlcjI=\r\n");
    // Ignore a send error, because the test may already have dropped the channel's receiver.
    let _ = requests.send(head);
    if !is_allowed {
        let refusal = "HTTP/1.1 407 Proxy Authentication Required\r\nProxy-Authenticate: Basic realm=\"proxy\"\r\n\
                       Content-Length: 0\r\n\r\n";
        client.write_all(refusal.as_bytes()).unwrap();
        return;
    }
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
    let node = TcpStream::connect(node).unwrap();
    let pump = |from: &TcpStream, to: &TcpStream| {
        let mut from = from.try_clone().unwrap();
        let mut to = to.try_clone().unwrap();
        thread::spawn(move || std::io::copy(&mut from, &mut to))
    };
    let back = pump(&node, &client);
    let _ = pump(&client, &node).join();
    let _ = back.join();
}

fn behind(person: &TestUser, proxy: &str, line: &str) -> CommandOutput {
    person.paste(&format!("unset NO_PROXY no_proxy https_proxy; export HTTPS_PROXY={proxy}; cgs {line}"))
}

#[test]
fn service_is_reached_through_proxy() {
    let (_scratch, node, founder) = open_service();
    let (port, asked) = proxy(&node.url);
    let outside = "127.0.0.1:1";
    let login = format!(
        "login outside --url {outside} --service-cert node/service_cert.pem --member-cert node/member0_cert.pem \
         --member-key node/member0_privk.pem"
    );
    let right = format!("http://ada:hunter2@127.0.0.1:{port}");
    behind(&founder, &right, &login).expect_exit(0);
    let said = behind(&founder, &right, "member list").expect_exit(0);
    assert!(said.contains("member0"), "{said}");
    assert!(asked.try_iter().all(|request| request.starts_with(&format!("CONNECT {outside} HTTP/1.1\r\n"))));

    let wrong = behind(&founder, &format!("http://ada:wrong1@127.0.0.1:{port}"), "member list").expect_exit(3);
    assert!(wrong.contains(&format!("the proxy http://127.0.0.1:{port} rejected the username")), "{wrong}");
    let none = behind(&founder, &format!("127.0.0.1:{port}"), "member list").expect_exit(3);
    assert!(none.contains("Add them to HTTPS_PROXY"), "{none}");
    let socks = behind(&founder, "socks5://ada:wrong1@127.0.0.1:1", "member list").expect_exit(3);
    assert!(socks.contains("SOCKS"), "{socks}");
    for said in [wrong, none, socks] {
        assert!(!said.contains("hunter2") && !said.contains("wrong1"), "{said}");
    }
    let direct = founder.paste("HTTPS_PROXY=http://127.0.0.1:1 NO_PROXY=127.0.0.0/8 cgs --profile me member list");
    direct.expect_exit(0);
}

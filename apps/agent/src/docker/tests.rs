use std::path::Path;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::oneshot,
};

use super::*;

/// Sends a request to the Unix socket, and returns the response status and body.
async fn request(socket: &Path, request: &str) -> (u16, Value) {
    let mut stream = UnixStream::connect(socket).await.unwrap();
    let text = format!("{request} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
    stream.write_all(text.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    assert!(head.contains("api-version: 1.44"), "{head}");
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    (status, serde_json::from_str(body).unwrap_or_else(|_| body.into()))
}

#[tokio::test]
async fn clients_discover_agent_port_and_image() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("docker.sock");
    let address: DockerAddress = format!("unix://{}", socket.display()).parse().unwrap();
    // A stale socket left by a killed process is replaced.
    drop(std::os::unix::net::UnixListener::bind(&socket).unwrap());
    let api = DockerApi::bind(&address, 8290).await.unwrap();
    assert_eq!(api.docker_host().unwrap(), address.to_string());
    let (stop, stopped) = oneshot::channel::<()>();
    let served = tokio::spawn(api.serve(async { drop(stopped.await) }));

    assert_eq!(request(&socket, "GET /_ping").await, (200, "OK".into()));
    let (_, version) = request(&socket, "GET /version").await;
    assert_eq!(version["ApiVersion"], API_VERSION);
    for name in ["trial-cgs-client-1", "trial"] {
        let (status, container) = request(&socket, &format!("GET /v1.44/containers/{name}/json")).await;
        assert_eq!((status, &container["Name"]), (200, &format!("/{name}").into()));
        assert_eq!(container["NetworkSettings"]["Ports"]["8080/tcp"][0]["HostPort"], "8290");
        let id = container["Image"].as_str().unwrap();
        for id in [id, id.strip_prefix("sha256:").unwrap()] {
            let (status, image) = request(&socket, &format!("GET /v1.44/images/{id}/json")).await;
            assert_eq!((status, &image["Id"]), (200, &container["Image"]));
            assert!(image["RepoDigests"][0].as_str().unwrap().ends_with(container["Image"].as_str().unwrap()));
        }
    }
    for unknown in ["GET /v1.44/images/other/json", "GET /containers/..%2f/json", "POST /containers/create", "GET /"] {
        let (status, refusal) = request(&socket, unknown).await;
        assert_eq!((status, refusal["message"].is_string()), (404, true), "{unknown}");
    }

    // A socket that is in use is not replaced.
    let taken = DockerApi::bind(&address, 1).await.unwrap_err();
    assert_eq!(taken.kind(), io::ErrorKind::AddrInUse);
    stop.send(()).unwrap();
    served.await.unwrap().unwrap();
    assert!(!socket.exists());
}

#[test]
fn addresses_use_docker_host_syntax() {
    let parse = |text: &str| text.parse::<DockerAddress>().map(|address| address.to_string());
    for (text, address) in [
        ("tcp://127.0.0.1:2375", "tcp://127.0.0.1:2375"),
        ("localhost:0", "tcp://127.0.0.1:0"),
        ("[::1]:2375", "tcp://[::1]:2375"),
        ("unix:///run/cgs/docker.sock", "unix:///run/cgs/docker.sock"),
        ("/run/cgs/docker.sock", "unix:///run/cgs/docker.sock"),
    ] {
        assert_eq!(parse(text).as_deref(), Ok(address));
    }
    for (text, says) in [
        ("0.0.0.0:2375", "not a loopback address"),
        ("unix://docker.sock", "does not specify a socket file"),
        ("2375", "not a valid address"),
        ("tcp://example.com:2375", "not a valid address"),
    ] {
        assert!(parse(text).unwrap_err().contains(says), "{text}");
    }
}

#[test]
fn only_version_prefix_is_stripped_from_paths() {
    for (path, rest) in [("/v1.44/version", "/version"), ("/version", "/version"), ("/v/x", "/v/x"), ("/vx/y", "/vx/y")]
    {
        assert_eq!(without_version(path), rest);
    }
}

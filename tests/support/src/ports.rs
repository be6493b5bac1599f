//! Ports for servers that a test starts as separate processes.
//!
//! A port is unbound until its server starts, and again while the server restarts. Two rules keep it free meanwhile,
//! and `tests/support/ports.py` follows both:
//!
//! - The range lies above Linux's ephemeral ports, so neither the kernel nor `cgs` itself picks a port from it.
//! - A test reserves a TCP port by binding the UDP port with the same number, which excludes all other tests.

use std::{
    collections::VecDeque,
    hash::{BuildHasher as _, RandomState},
    io,
    net::{Ipv4Addr, TcpListener, UdpSocket},
    ops::Range,
    sync::{Mutex, PoisonError},
};

const PORTS: Range<u16> = 61_000..65_534;

/// Maximum number of port reservations that a test process holds, which limits its open sockets. The oldest
/// reservations are released first, because they belong to tests that have finished.
const MAX_RESERVATIONS: usize = 200;

static RESERVATIONS: Mutex<VecDeque<UdpSocket>> = Mutex::new(VecDeque::new());

/// Reserves a TCP port on 127.0.0.1 and the next port, which `cgs node init` uses for metrics.
///
/// # Errors
/// If every port in the range is in use.
pub fn reserve_port() -> io::Result<u16> {
    let mut candidates: Vec<u16> = PORTS.step_by(2).collect();
    let order = RandomState::new();
    candidates.sort_by_cached_key(|port| order.hash_one(port));
    let (port, reservation) =
        candidates.into_iter().find_map(|port| Some((port, try_reserve(port)?))).ok_or(io::ErrorKind::AddrInUse)?;
    let mut reservations = RESERVATIONS.lock().unwrap_or_else(PoisonError::into_inner);
    reservations.push_front(reservation);
    reservations.truncate(MAX_RESERVATIONS);
    Ok(port)
}

fn try_reserve(port: u16) -> Option<UdpSocket> {
    let reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
    let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    (is_free(port) && is_free(port + 1)).then_some(reservation)
}

//! The three routing requests that configure an interface (netlink(7) and rtnetlink(7)).

use std::{io, net::Ipv4Addr, os::fd::OwnedFd};

use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netdevice::name_to_index, recv, send, socket_with,
};

const NLMSG_ERROR: u16 = 2;
const RTM_SETLINK: u16 = 19;
const RTM_NEWADDR: u16 = 20;
const RTM_NEWROUTE: u16 = 24;

const NLM_F_REQUEST: u16 = 0x1;
const NLM_F_ACK: u16 = 0x4;
const NLM_F_CREATE: u16 = 0x400;

const AF_INET: u8 = 2;
const IFF_UP: u32 = 1;
const IFA_ADDRESS: u16 = 1;
const IFA_LOCAL: u16 = 2;
const RTA_OIF: u16 = 4;
const RTA_GATEWAY: u16 = 5;
const RT_SCOPE_UNIVERSE: u8 = 0;
const RT_TABLE_MAIN: u8 = 254;
const RTPROT_BOOT: u8 = 3;
const RTN_UNICAST: u8 = 1;
const RTNH_F_ONLINK: u32 = 4;

/// Size of `struct nlmsghdr`.
const HEADER_BYTES: usize = 16;

/// A socket for the kernel's routing protocol.
pub(super) struct RouteSocket(OwnedFd);

impl RouteSocket {
    pub(super) fn open() -> io::Result<Self> {
        // The default protocol is `NETLINK_ROUTE`.
        Ok(Self(socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, None)?))
    }

    pub(super) fn index_of(&self, interface: &str) -> Option<u32> {
        name_to_index(&self.0, interface).ok()
    }

    /// Sends a request, and waits for the kernel's acknowledgement.
    pub(super) fn send(&self, request: &Request) -> io::Result<()> {
        send(&self.0, &request.0, SendFlags::empty())?;
        let mut response = [0; 256];
        let (length, _) = recv(&self.0, &mut response, RecvFlags::empty())?;
        acknowledgement(response.get(..length).unwrap_or_default())
    }
}

/// An encoded request.
pub(super) struct Request(Vec<u8>);

impl Request {
    pub(super) fn link_up(index: u32) -> Self {
        // `struct ifinfomsg`: family and type, index, flags, and the mask of flags to change.
        Self::new(RTM_SETLINK, &[0, index, IFF_UP, IFF_UP].map(u32::to_ne_bytes), &[])
    }

    pub(super) fn add_address(index: u32, ip: Ipv4Addr, prefix_length: u8) -> Self {
        // `struct ifaddrmsg`: family, prefix length, flags, scope and index.
        let message = [[AF_INET, prefix_length, 0, RT_SCOPE_UNIVERSE], index.to_ne_bytes()];
        Self::new(RTM_NEWADDR, &message, &[(IFA_LOCAL, ip.octets()), (IFA_ADDRESS, ip.octets())])
    }

    pub(super) fn add_default_route(index: u32, gateway: Ipv4Addr) -> Self {
        // `struct rtmsg`. The on-link flag permits a gateway outside the prefix, as hosting providers use with /32.
        let message = [
            [AF_INET, 0, 0, 0],
            [RT_TABLE_MAIN, RTPROT_BOOT, RT_SCOPE_UNIVERSE, RTN_UNICAST],
            RTNH_F_ONLINK.to_ne_bytes(),
        ];
        Self::new(RTM_NEWROUTE, &message, &[(RTA_GATEWAY, gateway.octets()), (RTA_OIF, index.to_ne_bytes())])
    }

    /// Encodes a request. Every part is a multiple of four bytes long, so no padding is needed.
    fn new(kind: u16, message: &[[u8; 4]], attributes: &[(u16, [u8; 4])]) -> Self {
        const ATTRIBUTE_BYTES: u16 = 8;
        let mut body = message.concat();
        for (attribute, value) in attributes {
            body.extend(ATTRIBUTE_BYTES.to_ne_bytes());
            body.extend(attribute.to_ne_bytes());
            body.extend(value);
        }
        let length = (HEADER_BYTES + body.len()) as u32;
        let flags = NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE;
        // The sequence number and port are zero, because only one request is outstanding at a time.
        Self([&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &flags.to_ne_bytes(), &[0; 8], &body].concat())
    }
}

/// Decodes an acknowledgement, which is an error message whose code is zero or a negated `errno`.
fn acknowledgement(response: &[u8]) -> io::Result<()> {
    let is_acknowledgement = response.get(4..6) == Some(&NLMSG_ERROR.to_ne_bytes()[..]);
    let code = response.get(HEADER_BYTES..).and_then(<[u8]>::first_chunk::<4>);
    match code.filter(|_| is_acknowledgement).map(|code| i32::from_ne_bytes(*code)) {
        Some(0) => Ok(()),
        Some(code) => Err(io::Error::from_raw_os_error(code.saturating_neg())),
        None => Err(io::Error::other("the kernel did not acknowledge the request")),
    }
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn kernel_refusal_is_returned_as_error() {
        let socket = RouteSocket::open().unwrap();
        assert_eq!(socket.index_of("lo"), Some(1));
        // No interface has this index, so the request changes nothing even if the test runs as root.
        let refused = socket.send(&Request::link_up(0x7fff_fff0)).unwrap_err();
        let code = Errno::from_io_error(&refused);
        assert!(matches!(code, Some(Errno::NODEV | Errno::PERM)), "{refused}");
    }
}

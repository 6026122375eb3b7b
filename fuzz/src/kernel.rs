//! Fuzzes the decoding of the kernel's netlink messages, and their interpretation as addresses and
//! interfaces.

use bytes::BytesMut;
use netlink_packet_core::{NetlinkMessage, NetlinkPayload};
use netlink_packet_route::RouteNetlinkMessage;
use rtnetlink::proto::{NetlinkCodec, NetlinkMessageCodec};
use vip_netlink::message;

/// An iteration limit that detects endless decoding loops. No real datagram has this many messages.
const MESSAGES: usize = 100_000;

pub(crate) fn take(input: &[u8]) {
    let mut rest = BytesMut::from(input);
    for _ in 0..MESSAGES {
        let before = rest.len();
        match NetlinkCodec::decode::<RouteNetlinkMessage>(&mut rest) {
            Ok(Some(read)) => check_message(read),
            Ok(None) => return,
            Err(_) => assert!(rest.len() < before, "the same bytes fail for ever"),
        }
    }
    panic!("{} bytes are read for ever", input.len());
}

fn check_message(read: NetlinkMessage<RouteNetlinkMessage>) {
    let NetlinkPayload::InnerMessage(inner) = read.payload else {
        return;
    };
    if let RouteNetlinkMessage::NewAddress(found) = &inner {
        if let Some(address) = message::address(found) {
            let ours = std::net::Ipv4Addr::new(192, 0, 2, 9).into();
            let covered = vip_netlink::is_covered(ours, std::iter::once(&address));
            assert!(!covered || address.address.is_ipv4() && address.prefix < 32);
        }
    } else if let RouteNetlinkMessage::NewLink(found) = &inner
        && let Some(link) = message::link(found)
    {
        assert_eq!(link.index, found.header.index);
    }
}

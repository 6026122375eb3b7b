//! Builds the `inet_diag` bytecode that filters a socket dump by local IP, as `ss src` does.
//!
//! An instruction has an opcode and two jump offsets, for match and for mismatch. A socket is
//! listed if execution reaches exactly the end of the program. The constants are from
//! `linux/inet_diag.h`.

use std::net::IpAddr;

/// `INET_DIAG_REQ_BYTECODE`.
const BYTECODE: u16 = 1;

/// The opcodes `INET_DIAG_BC_JMP`, which always takes the mismatch offset, and
/// `INET_DIAG_BC_S_COND`, which compares the local address.
const JUMP: u8 = 1;
const SOURCE: u8 = 7;

/// The size in bytes of an instruction, and also of a netlink attribute header.
const HEADER_SIZE: u8 = 4;

/// Returns a filter attribute that accepts sockets on these local addresses. It matches each
/// family's common prefix, so its cost does not grow with the number of addresses.
pub(super) fn of(addresses: &[IpAddr]) -> Vec<u8> {
    let of_family = |is_ipv6| {
        condition(
            addresses
                .iter()
                .filter(move |address| address.is_ipv6() == is_ipv6),
        )
    };
    let program = match (of_family(false), of_family(true)) {
        (Some(ipv4), Some(ipv6)) => {
            let to_end = instruction(JUMP, HEADER_SIZE, u16::from(HEADER_SIZE) + length(&ipv6));
            [ipv4, to_end, ipv6].concat()
        }
        (Some(only), None) | (None, Some(only)) => only,
        (None, None) => return Vec::new(),
    };
    let head = [u16::from(HEADER_SIZE) + length(&program), BYTECODE].map(u16::to_ne_bytes);
    [head.as_flattened(), &program].concat()
}

/// Returns an `inet_diag` instruction that matches sockets whose local IP is in the smallest subnet
/// that contains all `addresses`. An IPv4 subnet also matches dual-stack sockets.
///
/// On a match, the filter continues with the next instruction. On a mismatch, it jumps over the
/// next instruction.
fn condition<'a>(mut addresses: impl Iterator<Item = &'a IpAddr>) -> Option<Vec<u8>> {
    let first = addresses.next()?;
    let (family, bytes, size) = match first {
        IpAddr::V4(v4) => (libc::AF_INET, v4.octets().to_vec(), 16),
        IpAddr::V6(v6) => (libc::AF_INET6, v6.octets().to_vec(), 28),
    };
    let common =
        addresses.map(|address| (leading_bits(address) ^ leading_bits(first)).leading_zeros());
    let prefix = common.fold(u32::try_from(bytes.len() * 8).ok()?, u32::min);
    let head = [u8::try_from(family).ok()?, u8::try_from(prefix).ok()?, 0, 0];
    let any_port = (-1_i32).to_ne_bytes();
    let instruction = instruction(SOURCE, size, u16::from(size + HEADER_SIZE));
    Some([&instruction[..], &head, &any_port, &bytes].concat())
}

fn leading_bits(address: &IpAddr) -> u128 {
    match address {
        IpAddr::V4(v4) => u128::from(v4.to_bits()) << 96,
        IpAddr::V6(v6) => v6.to_bits(),
    }
}

fn instruction(code: u8, if_so: u8, if_not: u16) -> Vec<u8> {
    [[code, if_so], if_not.to_ne_bytes()].concat()
}

fn length(program: &[u8]) -> u16 {
    u16::try_from(program.len()).unwrap_or(u16::MAX)
}

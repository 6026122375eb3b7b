//! The program by which the kernel leaves the connections of other addresses out of a listing, as for `ss src`.
//!
//! An instruction is a code and two distances: how far to jump if it matches, and if not. A socket is listed if the program
//! comes to its very end. The numbers are from `linux/inet_diag.h`.

use std::net::IpAddr;

/// `INET_DIAG_REQ_BYTECODE`.
const BYTECODE: u16 = 1;

/// `INET_DIAG_BC_JMP`, which never matches, and `INET_DIAG_BC_S_COND`, which compares this host's end.
const JUMP: u8 = 1;
const SOURCE: u8 = 7;

/// The length of an instruction, and of an attribute's head.
const HEAD: u8 = 4;

/// Returns the attribute that lets these addresses pass. It has the common prefix of each family, so that it costs the same
/// for thousands of them.
pub(super) fn of(addresses: &[IpAddr]) -> Vec<u8> {
    let of_family = |is_ipv6| condition(addresses.iter().filter(move |it| it.is_ipv6() == is_ipv6));
    let program = match (of_family(false), of_family(true)) {
        (Some(ipv4), Some(ipv6)) => {
            let to_end = instruction(JUMP, HEAD, u16::from(HEAD) + length(&ipv6));
            [ipv4, to_end, ipv6].concat()
        }
        (Some(only), None) | (None, Some(only)) => only,
        (None, None) => return Vec::new(),
    };
    let head = [u16::from(HEAD) + length(&program), BYTECODE].map(u16::to_ne_bytes);
    [head.as_flattened(), &program].concat()
}

/// Returns an instruction that goes on behind itself for these addresses, and skips one more instruction for others. One for
/// IPv4 also matches a socket that serves both families.
fn condition<'a>(mut addresses: impl Iterator<Item = &'a IpAddr>) -> Option<Vec<u8>> {
    let first = addresses.next()?;
    let (family, bytes, size) = match first {
        IpAddr::V4(it) => (libc::AF_INET, it.octets().to_vec(), 16),
        IpAddr::V6(it) => (libc::AF_INET6, it.octets().to_vec(), 28),
    };
    let common = addresses.map(|it| (leading_bits(it) ^ leading_bits(first)).leading_zeros());
    let prefix = common.fold(u32::try_from(bytes.len() * 8).ok()?, u32::min);
    let head = [u8::try_from(family).ok()?, u8::try_from(prefix).ok()?, 0, 0];
    let any_port = (-1_i32).to_ne_bytes();
    let instruction = instruction(SOURCE, size, u16::from(size + HEAD));
    Some([&instruction[..], &head, &any_port, &bytes].concat())
}

fn leading_bits(address: &IpAddr) -> u128 {
    match address {
        IpAddr::V4(it) => u128::from(it.to_bits()) << 96,
        IpAddr::V6(it) => it.to_bits(),
    }
}

fn instruction(code: u8, if_so: u8, if_not: u16) -> Vec<u8> {
    [[code, if_so], if_not.to_ne_bytes()].concat()
}

fn length(program: &[u8]) -> u16 {
    u16::try_from(program.len()).unwrap_or(u16::MAX)
}

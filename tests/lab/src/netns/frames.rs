//! Driver: raw Ethernet sockets on a network device (packet(7)).

use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

use nix::errno::Errno;
use nix::net::if_::if_nametoindex;

/// Selects which incoming frames a socket receives. Outgoing frames of other programs are never
/// received.
#[derive(Clone, Copy, Debug)]
pub(super) enum Received {
    /// Every frame that arrives. Sent and received frames begin with the kernel's metadata
    /// (`PACKET_VNET_HDR`).
    WithMetadata,
    /// Only frames to this hardware address. The kernel discards all others before they cost this
    /// process anything.
    To([u8; 6]),
}

/// Opens a socket that receives frames arriving at a device, and sends frames through it. Must be
/// called on a thread inside the device's namespace.
#[expect(unsafe_code, reason = "nix has no sockets for whole frames")]
pub(super) fn open(device: &str, received: Received) -> io::Result<OwnedFd> {
    let index = if_nametoindex(device)?;
    let kind = libc::SOCK_RAW | libc::SOCK_CLOEXEC;
    // With protocol 0, the socket receives nothing before it is bound to a device.
    // SAFETY: the arguments are three numbers.
    let socket = Errno::result(unsafe { libc::socket(libc::AF_PACKET, kind, 0) })?;
    // SAFETY: the kernel has just created the descriptor, and nothing else owns it.
    let socket = unsafe { OwnedFd::from_raw_fd(socket) };
    let on: libc::c_int = 1;
    set(&socket, libc::SOL_PACKET, libc::PACKET_IGNORE_OUTGOING, &on)?;
    match received {
        Received::WithMetadata => set(&socket, libc::SOL_PACKET, libc::PACKET_VNET_HDR, &on)?,
        Received::To(address) => {
            let mut program = only_to(address);
            let program = libc::sock_fprog {
                len: program.len() as libc::c_ushort,
                filter: program.as_mut_ptr(),
            };
            // The kernel copies the BPF program during the call, so it need not outlive this block.
            set(&socket, libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, &program)?;
        }
    }
    // SAFETY: `sockaddr_ll` contains only integers, so all zeros is a valid value.
    let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
    address.sll_family = libc::AF_PACKET as u16;
    address.sll_protocol = (libc::ETH_P_ALL as u16).to_be();
    address.sll_ifindex = index.cast_signed();
    // SAFETY: `address` is a valid `sockaddr_ll`, and the length passed is its size.
    Errno::result(unsafe {
        libc::bind(
            socket.as_raw_fd(),
            (&raw const address).cast(),
            size_of_val(&address) as libc::socklen_t,
        )
    })?;
    Ok(socket)
}

/// Sets an option whose value the kernel expects in the form of `T`.
#[expect(unsafe_code, reason = "nix does not have these options")]
fn set<T>(socket: &OwnedFd, level: i32, option: i32, value: &T) -> io::Result<()> {
    // SAFETY: the kernel only reads `value`, the length passed is its size, and the kernel
    // validates any pointer inside it.
    let result = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            level,
            option,
            std::ptr::from_ref(value).cast(),
            size_of_val(value) as libc::socklen_t,
        )
    };
    Errno::result(result).map(drop).map_err(io::Error::from)
}

/// Returns a filter program (bpf(4)) that accepts the frames to one hardware address.
fn only_to(address: [u8; 6]) -> [libc::sock_filter; 6] {
    let [a, b, c, d, e, f] = address;
    let step = |code: u32, jt, jf, k| libc::sock_filter {
        code: code as u16,
        jt,
        jf,
        k,
    };
    let load = |size, offset| step(libc::BPF_LD | libc::BPF_ABS | size, 0, 0, offset);
    // `skip` is the number of BPF instructions to jump over if the loaded value differs from
    // `value`.
    let expect = |value, skip| step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 0, skip, value);
    let accept = |length| step(libc::BPF_RET | libc::BPF_K, 0, 0, length);
    [
        load(libc::BPF_W, 0),
        expect(u32::from_be_bytes([a, b, c, d]), 3),
        load(libc::BPF_H, 4),
        expect(u32::from(u16::from_be_bytes([e, f])), 1),
        accept(u32::MAX),
        accept(0),
    ]
}

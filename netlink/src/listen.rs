//! Receives the ARP, NDP and echo reply frames that show which machine has an IP address.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::sys::socket::{AddressFamily, LinkAddr, SockFlag, SockType, bind, recvfrom, socket};
use tokio::io::unix::AsyncFd;
use tokio::runtime::Handle;

use crate::announce::link_address;
use crate::claim::{Claim, is_announcement, is_arp_answer, is_arp_request};
use crate::error::{Error, Operation};

/// The maximum number of frames read before yielding to other tasks.
const FRAMES: usize = 64;

/// The size of the receive buffer in bytes: more than the longest frame of interest.
const FRAME: usize = 512;

/// Receives ARP, NDP or echo reply frames on all interfaces. A BPF filter drops all other frames.
#[derive(Debug)]
pub struct Listener {
    /// Present until the listener is dropped.
    socket: Option<AsyncFd<OwnedFd>>,
    marks_all_answers: bool,
}

/// Closes the socket on another thread. Closing a packet socket takes about 10 ms
/// (`synchronize_net`), which must not delay a handover.
impl Drop for Listener {
    fn drop(&mut self) {
        let socket = self.socket.take().map(AsyncFd::into_inner);
        if let (Some(socket), Ok(runtime)) = (socket, Handle::try_current()) {
            runtime.spawn_blocking(move || drop(socket));
        }
    }
}

/// The kind of frames that a `Listener` receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interest {
    /// All ARP packets except probes.
    Arp,
    /// All Neighbor Advertisements.
    Advertisements,
    /// All echo replies of ICMP.
    EchoRepliesV4,
    /// All echo replies of ICMPv6.
    EchoRepliesV6,
}

impl Listener {
    /// Opens the socket on the current tokio runtime.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Permission`] without `CAP_NET_RAW`, or [`Error::Refused`].
    pub fn open(interest: Interest) -> Result<Self, Error> {
        open(interest)
            .map(|socket| Self {
                socket: Some(socket),
                marks_all_answers: false,
            })
            .map_err(refused)
    }

    /// Makes this listener set [`Claim::is_answer`] for every unicast ARP reply that is not
    /// gratuitous. By default, an ARP reply gets the flag only if it answers a probe, which is a
    /// request from 0.0.0.0.
    #[must_use]
    pub const fn marking_all_answers(mut self) -> Self {
        self.marks_all_answers = true;
        self
    }

    /// Waits for the next frame that maps an IP address to a MAC address. Returns that mapping, and
    /// the index of the interface on which it arrived.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`], which may be temporary.
    pub async fn next(&self) -> Result<(u32, Claim), Error> {
        let Some(socket) = &self.socket else {
            return std::future::pending().await;
        };
        'waiting: loop {
            let mut ready = socket.readable().await.map_err(refused)?;
            for _ in 0..FRAMES {
                match receive(socket, self.marks_all_answers) {
                    Ok(Some(received)) => return Ok((received.interface, received.claim)),
                    Ok(None) => {}
                    Err(Errno::EAGAIN) => {
                        ready.clear_ready();
                        continue 'waiting;
                    }
                    Err(error) => return Err(refused(error.into())),
                }
            }
            tokio::task::yield_now().await;
        }
    }

    /// Passes queued claims to `take`, without waiting. Returns true if the socket is now empty;
    /// otherwise, call it again.
    ///
    /// # Errors
    ///
    /// Those of [`Listener::next`].
    pub fn take_claims(&self, mut take: impl FnMut(ReceivedClaim)) -> Result<bool, Error> {
        let Some(socket) = &self.socket else {
            return Ok(true);
        };
        for _ in 0..FRAMES {
            match receive(socket, self.marks_all_answers) {
                Ok(received) => received.into_iter().for_each(&mut take),
                Err(Errno::EAGAIN) => return Ok(true),
                Err(error) => return Err(refused(error.into())),
            }
        }
        Ok(false)
    }

    /// Waits until a frame arrives. Call it only after [`take_claims`](Self::take_claims) has emptied the socket.
    ///
    /// # Errors
    ///
    /// Those of [`Listener::next`].
    pub async fn await_claims(&self) -> Result<(), Error> {
        let Some(socket) = &self.socket else {
            return std::future::pending().await;
        };
        socket.readable().await.map_err(refused)?.clear_ready();
        Ok(())
    }
}

/// A received IP-to-MAC claim, with details of the frame that carried it.
#[derive(Clone, Copy, Debug)]
pub struct ReceivedClaim {
    /// The index of the interface on which the frame arrived.
    pub interface: u32,
    /// The IP address and the MAC address that claims it.
    pub claim: Claim,
    /// Whether the frame was an ARP request.
    pub is_request: bool,
    /// Whether the frame was a gratuitous ARP packet or an unsolicited Neighbor Advertisement.
    pub is_announcement: bool,
}

fn refused(source: io::Error) -> Error {
    Error::refused(Operation::OpenListener, source)
}

fn open(interest: Interest) -> io::Result<AsyncFd<OwnedFd>> {
    let socket = socket(
        AddressFamily::Packet,
        SockType::Raw,
        SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC,
        // The socket receives nothing before it is bound, and by then it has its filter.
        None,
    )?;
    filter(&socket, &program(interest))?;
    let protocol = match interest {
        Interest::Arp => libc::ETH_P_ARP,
        Interest::EchoRepliesV4 => libc::ETH_P_IP,
        Interest::Advertisements | Interest::EchoRepliesV6 => libc::ETH_P_IPV6,
    };
    bind(socket.as_raw_fd(), &link_address(0, protocol)?)?;
    #[expect(
        deprecated,
        reason = "the replacement is unsafe because a type may lie about its descriptor; \
                  `OwnedFd` does not"
    )]
    AsyncFd::new(socket)
}

fn receive(
    socket: &AsyncFd<OwnedFd>,
    marks_all_answers: bool,
) -> Result<Option<ReceivedClaim>, Errno> {
    let mut frame = [0; FRAME];
    let (length, from) = match recvfrom::<LinkAddr>(socket.get_ref().as_raw_fd(), &mut frame) {
        // `ENETDOWN` means that one interface went down. The socket still receives from the others.
        Err(Errno::EINTR | Errno::ENETDOWN) => return Ok(None),
        received => received?,
    };
    let frame = frame.get(..length).unwrap_or_default();
    let claim = Claim::read(frame).or_else(|| Claim::of_echo_reply(frame));
    let claim = claim.map(|claim| Claim {
        is_answer: claim.is_answer || marks_all_answers && is_arp_answer(frame),
        ..claim
    });
    let interface = from.and_then(|from| u32::try_from(from.ifindex()).ok());
    Ok(interface
        .zip(claim)
        .map(|(interface, claim)| ReceivedClaim {
            interface,
            claim,
            is_request: is_arp_request(frame),
            is_announcement: is_announcement(frame),
        }))
}

// Classic BPF (Linux `networking/filter`): the few instructions that are used here.
const LOAD_WORD: u32 = libc::BPF_LD | libc::BPF_W | libc::BPF_ABS;
const LOAD_BYTE: u32 = libc::BPF_LD | libc::BPF_B | libc::BPF_ABS;
const IF_EQUAL: u32 = libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K;
const RETURN: u32 = libc::BPF_RET | libc::BPF_K;

/// Offsets in a frame: the sender's address in ARP, the next header in IPv6, and the type in ICMPv6.
const ARP_SENDER: u32 = 28;
const NEXT_HEADER: u32 = 20;
const ICMP_TYPE: u32 = 54;

/// Offsets in a frame: the IPv4 protocol field, and the ICMP type.
const PROTOCOL_V4: u32 = 23;
const ICMP_TYPE_V4: u32 = 34;

fn program(interest: Interest) -> Vec<libc::sock_filter> {
    match interest {
        Interest::Arp => vec![
            code(LOAD_WORD, ARP_SENDER, 0, 0),
            code(IF_EQUAL, 0, 0, 1),
            code(RETURN, 0, 0, 0),
            code(RETURN, FRAME as u32, 0, 0),
        ],
        Interest::Advertisements => all_equal(&icmpv6(136)),
        Interest::EchoRepliesV4 => {
            all_equal(&[(LOAD_BYTE, PROTOCOL_V4, 1), (LOAD_BYTE, ICMP_TYPE_V4, 0)])
        }
        Interest::EchoRepliesV6 => all_equal(&icmpv6(129)),
    }
}

const fn icmpv6(kind: u32) -> [(u32, u32, u32); 2] {
    [(LOAD_BYTE, NEXT_HEADER, 58), (LOAD_BYTE, ICMP_TYPE, kind)]
}

/// Accepts the frames that have all of these values. Each entry is a load instruction, an offset
/// and the value expected there.
fn all_equal(values: &[(u32, u32, u32)]) -> Vec<libc::sock_filter> {
    let mut program = Vec::new();
    for &(load, at, value) in values {
        program.extend([
            code(load, at, 0, 0),
            code(IF_EQUAL, value, 1, 0),
            code(RETURN, 0, 0, 0),
        ]);
    }
    program.push(code(RETURN, FRAME as u32, 0, 0));
    program
}

/// Returns one instruction. `jt` and `jf` say how many instructions to skip if the comparison is
/// true, and if it is false.
const fn code(code: u32, k: u32, jt: u8, jf: u8) -> libc::sock_filter {
    libc::sock_filter {
        code: code as u16,
        jt,
        jf,
        k,
    }
}

/// Makes the kernel pass no packet at all to a socket.
pub(crate) fn drop_all_packets(socket: &OwnedFd) -> io::Result<()> {
    filter(socket, &[code(RETURN, 0, 0, 0)])
}

/// Makes the kernel drop the packets for which the program returns zero.
#[expect(
    unsafe_code,
    reason = "nix has no safe option for attaching a filter to a socket"
)]
fn filter(socket: &OwnedFd, program: &[libc::sock_filter]) -> io::Result<()> {
    let invalid = |_| io::Error::from(io::ErrorKind::InvalidInput);
    let program = libc::sock_fprog {
        len: u16::try_from(program.len()).map_err(invalid)?,
        filter: program.as_ptr().cast_mut(),
    };
    let length = size_of_val(&program) as libc::socklen_t;
    // SAFETY: the option takes a whole sock_fprog, which points to `len` instructions that live
    // through the call. The kernel copies them, and writes nothing.
    let done = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_ATTACH_FILTER,
            (&raw const program).cast(),
            length,
        )
    };
    match done {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

use proptest::prelude::*;
use vip_core::election::candidate::Secret;

use super::*;

const FROM: &str = "01234567-89ab-cdef-0123-456789abcdef";

fn head(address: &str) -> Head {
    Head {
        from: SessionId::new(FROM),
        sequence: 0x0102_0304_0506_0708,
        group: GroupId(0x1112_1314_1516_1718),
        address: address.parse().unwrap(),
    }
}

fn connection(port: u16, client: &str) -> Connection {
    let client = client.parse().unwrap();
    Connection { port, client }
}

fn key() -> Key {
    Key::new(&Secret([7; 32]))
}

fn sealed(address: &str, mut connections: Vec<Connection>) -> Vec<Vec<u8>> {
    connections.sort();
    let letters = write(&head(address), &connections).unwrap();
    letters.iter().map(|letter| letter.sign(&key())).collect()
}

fn read(bytes: &[u8]) -> Option<Part> {
    let sealed = Unverified::parse(bytes)?;
    assert_eq!(sealed.to(), key().id());
    sealed.open(&key())
}

/// Recomputes the signature of modified bytes, as a sender with the secret could.
fn signed(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.truncate(bytes.len() - SIGNATURE);
    let signature = hmac::sign(&key().hmac, &bytes);
    bytes.extend(signature.as_ref());
    bytes
}

#[test]
fn connection_list_wire_format_matches_documentation() {
    let clients = vec![
        connection(5432, "198.51.100.7:40000"),
        connection(80, "198.51.100.8:40001"),
        connection(5432, "198.51.100.7:39999"),
    ];
    let parts = sealed("192.0.2.9", clients);
    assert_eq!(parts.len(), 1);
    let bytes = &parts[0];
    assert_eq!(bytes[..6], *b"vipe\x01\x05");
    assert_eq!(bytes[6..22], key().id().0);
    assert_eq!(bytes[22..26], [0x01, 0x23, 0x45, 0x67]);
    assert_eq!(bytes[38..46], [1, 2, 3, 4, 5, 6, 7, 8]);
    assert_eq!(
        bytes[46..54],
        [0x11, 0x12, 0x13, 0x14, 0x15, 0x16, 0x17, 0x18]
    );
    assert_eq!(bytes[64..70], [0xff, 0xff, 192, 0, 2, 9]);
    assert_eq!(bytes[70..74], [0, 0, 0, 1]);
    assert_eq!(
        bytes[74..bytes.len() - SIGNATURE],
        [
            &[0, 80, 0, 1, 198, 51, 100, 8, 0x9c, 0x41][..],
            &[0x15, 0x38, 0, 2, 198, 51, 100, 7, 0x9c, 0x3f],
            &[198, 51, 100, 7, 0x9c, 0x40],
        ]
        .concat()
    );
}

#[test]
fn corrupted_or_truncated_connection_list_datagram_is_rejected() {
    let whole = sealed("192.0.2.9", vec![connection(80, "198.51.100.8:40001")]).remove(0);
    for bit in 0..8 * whole.len() {
        let mut bytes = whole.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        let read = Unverified::parse(&bytes).and_then(|sealed| sealed.open(&key()));
        assert_eq!(read, None, "bit {bit}");
    }
    for length in 0..whole.len() {
        let read = Unverified::parse(&whole[..length]).and_then(|sealed| sealed.open(&key()));
        assert_eq!(read, None, "{length} bytes");
    }
}

/// A sender that knows the secret may still make mistakes.
#[test]
fn malformed_connection_list_datagram_is_rejected_despite_valid_signature() {
    let good = sealed("192.0.2.9", vec![connection(80, "198.51.100.8:40001")]).remove(0);
    assert!(read(&signed(good.clone())).is_some());
    for (bit, value, why) in [
        (71, 1, "it is the second of one"),
        (77, 0, "a run of none"),
        (77, 2, "a client is missing"),
        (78, 224, "a client is a multicast group"),
    ] {
        let mut bytes = good.clone();
        bytes[bit] = value;
        assert_eq!(read(&signed(bytes)), None, "{why}");
    }
    let mut long = good;
    long.truncate(HEAD);
    long.resize(LONGEST + 1, 0);
    assert!(Unverified::parse(&signed(long)).is_none());
}

#[test]
fn list_with_maximum_connections_round_trips() {
    let client = |number: usize| Connection {
        port: 80,
        client: SocketAddr::new(Ipv6Addr::from(1 << 100 | number as u128).into(), 1024),
    };
    let parts = sealed("2001:db8::9", (0..MAX_CONNECTIONS).map(client).collect());
    let read = parts.iter().map(|part| read(part).unwrap());
    let listed: usize = read.map(|part| part.connections().count()).sum();
    assert_eq!(listed, MAX_CONNECTIONS);
}

fn some_connection(v6: bool) -> impl Strategy<Value = Connection> {
    let ports = prop_oneof![Just(80_u16), Just(5432), any::<u16>()];
    (ports, 1_u32..0xdfff_ffff, any::<u16>()).prop_map(move |(port, host, client)| {
        let ip = match v6 {
            true => IpAddr::V6((0x2001_0db8_u128 << 96 | u128::from(host)).into()),
            false => IpAddr::V4(host.into()),
        };
        let client = SocketAddr::new(ip, client);
        Connection { port, client }
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn connection_list_round_trips(
        v6 in any::<bool>(),
        (four, six) in (
            proptest::collection::vec(some_connection(false), 0..700),
            proptest::collection::vec(some_connection(true), 0..300),
        ),
    ) {
        let (address, mut connections) = match v6 {
            true => ("2001:db8::9", six),
            false => ("192.0.2.9", four),
        };
        let parts = sealed(address, connections.clone());
        prop_assert!(parts.iter().all(|part| part.len() <= LONGEST));
        let parts: Vec<_> = parts.iter().map(|part| read(part).unwrap()).collect();
        for (part, number) in parts.iter().zip(0..) {
            prop_assert_eq!(&part.head, &head(address));
            prop_assert_eq!(part.number, number);
            prop_assert_eq!(usize::from(part.of), parts.len());
        }
        connections.sort();
        let listed: Vec<_> = parts.iter().flat_map(Part::connections).collect();
        prop_assert_eq!(listed, connections);
    }
}

//! Pure: the datagrams between the same groups of different hosts. They may be lost or late.

use std::net::SocketAddr;
use std::rc::Rc;

use vip_core::election::candidate::Contact;
use vip_core::election::peer::Datagram;

use super::World;
use super::event::ProcessEvent;
use crate::group;

impl World<'_> {
    /// Sends a datagram from a group of one host to the same group of another.
    pub(super) fn send_datagram(
        &mut self,
        from: usize,
        group: usize,
        contact: &Contact,
        datagram: Datagram,
    ) {
        let (host, process) = group::addressee(contact);
        if let Some(transit) = self.network.transit(&mut self.draw) {
            let datagram = Rc::new(datagram);
            let heard = ProcessEvent::Heard {
                group,
                from,
                datagram,
            };
            self.to(transit, host, process, heard);
        }
    }

    /// Lets a host vouch for the leader that has this address.
    pub(super) fn vouch(&mut self, from: usize, group: usize, to: SocketAddr, question: u64) {
        let process = |host: usize| Some(self.hosts[host].process.as_ref()?.number);
        let Some(host) = group::host_at(to.ip()) else {
            return;
        };
        let (Some(own), Some(theirs)) = (process(from), process(host)) else {
            return;
        };
        if let Some(transit) = self.network.transit(&mut self.draw) {
            let by = group::contact(from, own).secret;
            let vouched = ProcessEvent::Vouched {
                group,
                by,
                question,
            };
            self.to(transit, host, theirs, vouched);
        }
    }
}

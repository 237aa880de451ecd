//! Wide-area network emulation: a router between TUN devices that limits, delays and drops
//! IP packets.
//!
//! ```text
//!  site S: a namespace with members at 10.44.S.1, .2 ──TUN──┐
//!  this process: clients at 10.44.S.100, for every S ──TUN──┴── router ── delay line
//! ```
//! The kernel picks a client's source address from the subnet that it calls, so a client is always
//! in the same site as its node. `netem` would do the same, but not every kernel has it.
//!
//! # Invariants
//! - A cut is silent: packets vanish, and no connection is reset.
//! - Packets between two sites keep their order.

use kanjo_testing::netns::{Namespace, run_script};
use std::io;
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::{Duration, Instant};
use tun_tap::{Iface, Mode};

/// Number of sites.
pub const SITES: u8 = 3;
/// The last byte of the clients' address in each site.
const CLIENT_HOST: u8 = 100;
/// Capacity of the delay line, in packets. It drops the excess, as a router does.
const QUEUE_MAX: usize = 16_384;
/// The longest wait for a site's link to become free. A packet that would wait longer is dropped.
const BUFFER_TIME: Duration = Duration::from_millis(500);
/// The default MTU of a TUN device, in bytes.
const PACKET_BYTES_MAX: usize = 1_500;
/// The value of [`Router::cut`] while all sites are connected.
const NO_CUT: usize = usize::MAX;

/// Returns the address of a host in a site.
pub fn address(site: u8, host: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 44, site, host)
}

/// The sites and the network between them.
pub struct Network {
    /// The sites' namespaces.
    pub sites: Vec<Namespace>,
    router: Arc<Router>,
}

struct Router {
    /// The device of each site, and then that of the clients.
    devices: Vec<Iface>,
    cut: AtomicUsize,
    dropped: AtomicU64,
}

/// A packet in the delay line, with the time at which it arrives.
type Delayed = (Instant, Vec<u8>);

impl Network {
    /// Creates the sites, `delay` apart in each direction. Each sends at most `mbit_per_s` to the
    /// others together. This process must be in a network namespace of its own. The router's
    /// threads run until it exits.
    pub fn start(delay: Duration, mbit_per_s: u32) -> io::Result<Self> {
        let (mut sites, mut devices) = (Vec::new(), Vec::new());
        let clients = Iface::without_packet_info("clients", Mode::Tun)?;
        let configure = |script: &str| run_script(Command::new("sh"), script);
        configure("ip link set lo up; ip link set clients up")?;
        for site in 0..SITES {
            let namespace = Namespace::new()?;
            devices.push(Iface::without_packet_info("wan", Mode::Tun)?);
            let (id, client) = (namespace.id(), address(site, CLIENT_HOST));
            configure(&format!("ip link set wan netns {id}; ip addr add {client}/24 dev clients"))?;
            for host in [1, 2] {
                namespace.run(&format!("ip addr add {}/16 dev wan", address(site, host)))?;
            }
            namespace.run("ip link set wan up")?;
            sites.push(namespace);
        }
        devices.push(clients);
        let router = Arc::new(Router { devices, cut: NO_CUT.into(), dropped: 0.into() });
        for device in 0..router.devices.len() {
            let (line, delayed) = sync_channel::<Delayed>(QUEUE_MAX);
            let (near_end, far_end) = (router.clone(), router.clone());
            std::thread::spawn(move || near_end.receive(device, delay, mbit_per_s, &line));
            std::thread::spawn(move || {
                for (due, packet) in delayed {
                    std::thread::sleep(due.saturating_duration_since(Instant::now()));
                    far_end.deliver(&packet);
                }
            });
        }
        Ok(Self { sites, router })
    }

    /// Cuts a site off from the others, or with `None` reconnects it.
    pub fn cut(&self, site: Option<u8>) {
        self.router.cut.store(site.map_or(NO_CUT, usize::from), Ordering::Release);
    }

    /// Returns the number of packets that cuts have dropped since the last call.
    pub fn take_dropped(&self) -> u64 {
        self.router.dropped.swap(0, Ordering::Relaxed)
    }
}

/// Returns the source site, destination site and destination host of an IPv4 packet.
fn route(packet: &[u8]) -> Option<(u8, u8, u8)> {
    match (packet.first()? >> 4, packet.get(12..20)?) {
        (4, &[10, 44, from, _, 10, 44, to, host]) if to < SITES => Some((from, to, host)),
        _ => None,
    }
}

impl Router {
    fn receive(&self, device: usize, delay: Duration, mbit_per_s: u32, line: &SyncSender<Delayed>) {
        let Some(device) = self.devices.get(device) else { return };
        let mut buffer = [0; PACKET_BYTES_MAX];
        let mut free_at = Instant::now();
        // Reading fails once the device's namespace is gone.
        while let Some(packet) = device.recv(&mut buffer).ok().and_then(|len| buffer.get(..len)) {
            match route(packet) {
                Some((from, to, _)) if from == to => self.deliver(packet),
                Some(_) if free_at < Instant::now() + BUFFER_TIME => {
                    let sending = Duration::from_micros(8 * packet.len() as u64) / mbit_per_s;
                    free_at = free_at.max(Instant::now()) + sending;
                    drop(line.try_send((free_at + delay, packet.to_vec())));
                }
                Some(_) | None => {}
            }
        }
    }

    fn deliver(&self, packet: &[u8]) {
        let Some((from, to, host)) = route(packet) else { return };
        let cut = self.cut.load(Ordering::Acquire);
        if from != to && [from, to].map(usize::from).contains(&cut) {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let device = if host == CLIENT_HOST { SITES } else { to };
        if let Some(device) = self.devices.get(usize::from(device)) {
            // A failed write is a lost packet, which TCP repeats.
            let _ = device.send(packet);
        }
    }
}

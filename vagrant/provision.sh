#!/bin/bash
# Provisions one of the three Debian VMs with a Consul server or an etcd member, a health endpoint,
# and the vip-elector package.
#
#   provision.sh consul|etcd VIP OWN-ADDRESS ADDRESS...
#
# Expects the package at /tmp/vip-elector/vip-elector.deb. Uses the Consul binary
# /tmp/vip-elector/consul if it exists, and otherwise downloads Consul. The script can be run again,
# including with a newer package. Set VIP_ELECTOR_EMULATE=1 if the VM's CPU is emulated.
set -euo pipefail

CONSUL_VERSION=1.21.2
FILES=/tmp/vip-elector
EXAMPLES=/usr/share/doc/vip-elector/examples
ETCD_DROP_IN=/etc/systemd/system/etcd.service.d/member.conf

store=$1
vip=$2
own=$3
shift 3
servers=("$@")

if [[ ${VIP_ELECTOR_EMULATE:-} ]]; then
  # Emulated VMs cannot keep up with short timers. Consul would elect a new raft leader every few
  # seconds, and the VIP would keep moving.
  raft_multiplier=5
  timers=$'\n  lock-delay: 5s\n  peer-interval: 500ms'
else
  raft_multiplier=1
  timers=
fi

# Refuse to switch between Consul and etcd, because each would elect a leader, and two hosts would
# hold the VIP.
case $store in
  consul) other=etcd other_file=$ETCD_DROP_IN ;;
  etcd) other=consul other_file=/etc/consul.d/server.hcl ;;
  *)
    echo "the store is $store, and must be consul or etcd" >&2
    exit 1
    ;;
esac
if [[ -e $other_file ]]; then
  echo "this machine runs on $other: set STORE=$other, or start again with vagrant destroy" >&2
  exit 1
fi

interface=$(ip -o -4 address show to "$own/32" | awk '{ print $2; exit }')
if [[ -z $interface ]]; then
  echo "no interface of this machine has the address $own" >&2
  exit 1
fi

install_packages() {
  local packages=(python3 "$@")
  if ! dpkg-query --show "${packages[@]}" > /dev/null 2>&1; then
    apt-get -q update
    DEBIAN_FRONTEND=noninteractive apt-get -qy install --no-install-recommends "${packages[@]}"
  fi
}

install_consul() {
  if [[ -x $FILES/consul ]]; then
    install_packages
    install -m 755 "$FILES/consul" /usr/local/bin/consul
    return
  fi
  install_packages curl unzip
  local zip base
  zip=consul_${CONSUL_VERSION}_linux_$(dpkg --print-architecture).zip
  base=https://releases.hashicorp.com/consul/$CONSUL_VERSION
  (
    cd "$(mktemp -d)" &&
      curl -fsSLO "$base/$zip" &&
      curl -fsSL "$base/consul_${CONSUL_VERSION}_SHA256SUMS" | grep " $zip\$" | sha256sum --check --quiet &&
      unzip -q "$zip" consul &&
      install -m 755 consul /usr/local/bin/consul
  ) || {
    echo "cannot fetch Consul $CONSUL_VERSION from $base: set CONSUL_BIN to the path of a local Consul executable" >&2
    exit 1
  }
}

configure_consul() {
  local join
  join=$(printf '"%s", ' "${servers[@]}")
  id consul > /dev/null 2>&1 || useradd --system --home-dir /var/lib/consul --shell /usr/sbin/nologin consul
  install -d -o consul -g consul /var/lib/consul
  install -d /etc/consul.d
  install -m 644 "$EXAMPLES/vip-guard.hcl" /etc/consul.d/
  cat > /etc/consul.d/server.hcl << HCL
server           = true
bootstrap_expect = ${#servers[@]}
data_dir         = "/var/lib/consul"
bind_addr        = "$own"
client_addr      = "127.0.0.1"
retry_join       = [${join%, }]
# With 1, a dead Consul leader is detected in a second or two. Consul's default is 5.
performance { raft_multiplier = $raft_multiplier }
HCL
  cat > /etc/systemd/system/consul.service << 'UNIT'
[Unit]
Description=Consul
After=network-online.target
Wants=network-online.target

[Service]
User=consul
ExecStart=/usr/local/bin/consul agent -config-dir=/etc/consul.d
Restart=always

[Install]
WantedBy=multi-user.target
UNIT
}

# Must run before the etcd package is installed, which starts etcd immediately and would otherwise
# create a single-node cluster. The box from make-box already has the package, with the service
# disabled.
configure_etcd() {
  local server members=()
  for server in "${servers[@]}"; do
    members+=("$server=http://$server:2380")
  done
  install -d "${ETCD_DROP_IN%/*}"
  cat > "$ETCD_DROP_IN" << UNIT
[Unit]
After=network-online.target

[Service]
# Do not wait for readiness. etcd needs a quorum for that, and Vagrant creates the next VM only
# after this one is provisioned.
Type=simple
Restart=always
RestartSec=1s
Environment=ETCD_NAME=$own
Environment=ETCD_LISTEN_CLIENT_URLS=http://$own:2379,http://127.0.0.1:2379
Environment=ETCD_ADVERTISE_CLIENT_URLS=http://$own:2379
Environment=ETCD_LISTEN_PEER_URLS=http://$own:2380
Environment=ETCD_INITIAL_ADVERTISE_PEER_URLS=http://$own:2380
Environment=ETCD_INITIAL_CLUSTER=$(IFS=,; echo "${members[*]}")
UNIT
}

# Serves the health endpoint. To make the health check fail, run: rm /srv/health/healthz
configure_health() {
  install -d /srv/health
  echo ok > /srv/health/healthz
  cat > /etc/systemd/system/vip-health.service << 'UNIT'
[Unit]
Description=Health endpoint that vip-elector checks

[Service]
DynamicUser=yes
ExecStart=/usr/bin/python3 -m http.server 9000 --bind 127.0.0.1 --directory /srv/health
Restart=always

[Install]
WantedBy=multi-user.target
UNIT
}

# Writes the config file for Consul, as an operator would after installing the package.
configure_elector_for_consul() {
  cat > /etc/vip-elector/vip.yml << YAML
ip: $vip/24
interface: $interface
trigger-key: service/vip/leader

dcs-type: consul
dcs-endpoints:
  - http://127.0.0.1:8500

vip-elector:
  manage-vip: true
  check-id: vip-http$timers
YAML
}

# Writes the config file for etcd, listing all members with the local one first. etcd runs no health
# checks, so the daemon polls the health endpoint itself.
configure_elector_for_etcd() {
  local server endpoints=("$own")
  for server in "${servers[@]}"; do
    [[ $server == "$own" ]] || endpoints+=("$server")
  done
  cat > /etc/vip-elector/vip.yml << YAML
ip: $vip/24
interface: $interface
trigger-key: service/vip/leader

dcs-type: etcd
dcs-endpoints:
$(printf '  - http://%s:2379\n' "${endpoints[@]}")

vip-elector:
  manage-vip: true
  health-url: http://127.0.0.1:9000/healthz$timers
YAML
}

# Starts the services without restarting any that are running, so that provisioning again with a
# newer package does not move the VIP.
start() {
  systemctl daemon-reload
  systemctl enable --quiet --now "$store" vip-health vip-elector@vip
}

if [[ $store == consul ]]; then
  install_consul
  dpkg --install "$FILES/vip-elector.deb"
  configure_consul
  configure_elector_for_consul
else
  configure_etcd
  install_packages etcd-server etcd-client
  dpkg --install "$FILES/vip-elector.deb"
  configure_elector_for_etcd
fi
vip-elector check-config --vip-manager-config=/etc/vip-elector/vip.yml > /dev/null
configure_health
# So that journalctl shows the daemon's log without sudo.
usermod --append --groups systemd-journal "${SUDO_USER:-root}"
start

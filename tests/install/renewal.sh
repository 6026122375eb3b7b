# Shell functions for the operator's steps in renewal.rs. There are two CAs, `old` and `new`, and
# each has signed one certificate.
export CONSUL_HTTP_TOKEN=management

certificate() {
  name=$1
  shift
  openssl req -config /dev/null -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$name" \
    -keyout "/root/$name.key" -out "/root/$name.pem" "$@"
}

client() {
  install -m 600 "/root/$1.pem" etcd-cert.pem
  install -m 600 "/root/$1.key" etcd-key.pem
}

etcdctl() {
  /opt/etcdctl --endpoints=https://127.0.0.1:2379 --cacert=/root/both.pem --cert=/root/new.pem --key=/root/new.key \
    --user=root:root --dial-timeout=30s --command-timeout=30s "$@"
}

# start_etcd CERTIFICATE TRUSTED: starts etcd with that server certificate and client CA file.
start_etcd() {
  systemd-run --unit="etcd-$1" --collect --service-type=notify --property=KillSignal=SIGKILL /opt/etcd --data-dir=/run/etcd \
    --heartbeat-interval=20 --election-timeout=200 --bcrypt-cost=4 --logger=zap --log-level=error \
    --client-cert-auth --trusted-ca-file="/root/$2" --cert-file="/root/$1.pem" --key-file="/root/$1.key" \
    --listen-client-urls=https://127.0.0.1:2379 --advertise-client-urls=https://127.0.0.1:2379
}

# token [POLICY]: creates a Consul ACL token, and prints its secret.
token() {
  made=$(consul acl token create -policy-name="${1:-global-management}")
  echo "$made" | sed -n 's/^SecretID: *//p'
}

revoke() {
  consul acl token delete -id "$(consul acl token read -self -token="$(cat "$1")" | sed -n 's/^AccessorID: *//p')"
}

start_stores() {
  systemctl stop consul
  systemd-run --unit=consul-acl consul agent -dev -log-level=err -node=host1 \
    -hcl='acl { enabled = true, default_policy = "deny", tokens { master = "management", agent = "management" } }'
  systemctl reset-failed
  for age in old new; do
    certificate $age-ca -addext basicConstraints=CA:TRUE
    certificate $age -addext subjectAltName=IP:127.0.0.1 -CA /root/$age-ca.pem -CAkey /root/$age-ca.key
    cat /root/$age-ca.pem >>/root/both.pem
  done
  start_etcd old both.pem
  for user in root:root vip:first; do
    etcdctl user add $user
    etcdctl user grant-role ${user%:*} root
  done
  etcdctl put /service/pg/leader host1
  etcdctl auth enable
}

# group ADDRESS KEY STORE ENDPOINT OPTIONS: prints the config file for one VIP group.
group() {
  printf '%s\n' "ip: $1" 'netmask: 24' 'interface: vip0' "trigger-key: $2" 'trigger-value: host1' "dcs-type: $3" \
    "dcs-endpoints: [$4]" "vip-elector: {$5}"
}

# start_units EXAMPLES LOCK-DELAY: configures and starts the plain, template and follower units,
# using the drop-ins in the directory EXAMPLES.
start_units() {
  consul acl policy create -name=reader -rules='key_prefix "" { policy = "read" }'
  client old
  cp /root/old-ca.pem etcd-ca.pem
  echo first >etcd-password
  chmod 600 etcd-* consul-token
  etcd='etcd https://127.0.0.1:2379'
  group 10.77.0.200 /service/plain $etcd "lock-delay: $2, ttl: 30s, etcd-user: vip" >/etc/vip-manager.yml
  group 10.77.0.201 /service/pg/leader $etcd "lock-delay: $2, etcd-user: vip, peer-listen: '0.0.0.0:8550'" >follow/pg.yml
  group 10.77.0.202 service/vip consul http://127.0.0.1:8500 \
    "lock-delay: $2, ttl: 30s, manage-vip: true, peer-listen: '0.0.0.0:8551'" >vip.yml

  cd /etc/systemd/system
  mkdir vip-elector.service.d vip-elector@.service.d vip-elector-follow@.service.d
  cp "$1/manage-vip.conf" vip-elector.service.d
  cp "$1/token.conf" vip-elector@.service.d
  sed 's/^#Load/Load/' "$1/etcd.conf" >vip-elector.service.d/etcd.conf
  grep -v ^ExecStart vip-elector.service.d/etcd.conf >vip-elector-follow@.service.d/etcd.conf
  systemctl daemon-reload
  systemctl start vip-elector vip-elector@vip vip-elector-follow@pg
}

start_unhealthy_unit() {
  group 10.77.0.203 service/sick consul http://127.0.0.1:8500 "health-command: exit 1, peer-listen: '0.0.0.0:8552'" >sick.yml
  systemctl start vip-elector@sick
}

package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
	"github.com/carillon-timers/carillon/jepsen-lite/measure"
)

const (
	// redisDue is a sorted set of IDs by their due times in milliseconds, redisPayloads has the payload of each.
	redisDue, redisPayloads = "timers", "payloads"
	// redisConns is the size of the pool.
	redisConns = 64
	// redisPoll is how long the poller waits when nothing is due, redisPage how much it takes at once.
	redisPoll, redisPage = 10 * time.Millisecond, 500
	// redisLease is how long a timer that was taken stays away if it is not acked.
	redisLease = 30 * time.Second
)

// redisTake takes what is due, atomically: it is due again when its lease ends.
var redisTake = redis.NewScript(`
local ids = redis.call('ZRANGEBYSCORE', KEYS[1], '-inf', ARGV[1], 'LIMIT', 0, ARGV[2])
if #ids == 0 then return {{}, {}} end
local leases = {}
for _, id in ipairs(ids) do
  leases[#leases + 1] = ARGV[3]
  leases[#leases + 1] = id
end
redis.call('ZADD', KEYS[1], unpack(leases))
return {ids, redis.call('HMGET', KEYS[2], unpack(ids))}`)

// redisServer is one server that flushes each write before it answers. It has no replica. A worker polls a sorted set.
type redisServer struct {
	config  measure.Config
	version string
	server  *local.Process
	client  *redis.Client
}

func (r *redisServer) Title() string { return "Redis" + r.version + ", one node, appendfsync always" }

func (r *redisServer) Servers() []*local.Process { return []*local.Process{r.server} }

func (r *redisServer) Start(ctx context.Context, dir string) error {
	path, err := exec.LookPath("redis-server")
	if err != nil {
		return err
	}
	ports, err := r.config.Ports(1)
	if err != nil {
		return err
	}
	r.server = &local.Process{Name: "redis", Path: path, Log: filepath.Join(dir, "redis.log"), Args: []string{
		"--bind", "127.0.0.1", "--port", fmt.Sprint(ports[0]), "--dir", dir, "--appendonly", "yes", "--appendfsync", "always", "--save", "",
	}}
	r.server.FlushDelay = r.config.FlushDelay
	if err := r.server.Start(); err != nil {
		return err
	}
	r.client = redis.NewClient(&redis.Options{
		Addr: fmt.Sprintf("127.0.0.1:%d", ports[0]), PoolSize: redisConns, PoolTimeout: time.Minute, ContextTimeoutEnabled: true,
	})
	for {
		info, err := r.client.Info(ctx, "server").Result()
		if err == nil {
			_, rest, _ := strings.Cut(info, "redis_version:")
			version, _, _ := strings.Cut(rest, "\r\n")
			r.version = " " + version
			return nil
		}
		if waited := local.Pause(ctx, 20*time.Millisecond); waited != nil {
			return errors.Join(err, waited)
		}
	}
}

func (r *redisServer) Schedule(ctx context.Context, timers []measure.Timer) error {
	dues, payloads := make([]redis.Z, len(timers)), make([]any, 0, 2*len(timers))
	for i, t := range timers {
		dues[i] = redis.Z{Score: float64(t.Due.UnixMilli()), Member: t.ID}
		payloads = append(payloads, t.ID, stored(t))
	}
	_, err := r.client.TxPipelined(ctx, func(p redis.Pipeliner) error {
		p.HSet(ctx, redisPayloads, payloads...)
		p.ZAdd(ctx, redisDue, dues...)
		return nil
	})
	return err
}

func (r *redisServer) Work(ctx context.Context, handle func(string)) error {
	for ctx.Err() == nil {
		n, err := r.poll(ctx, handle)
		if err != nil && ctx.Err() == nil {
			return err
		}
		if n == 0 && local.Pause(ctx, redisPoll) != nil {
			break
		}
	}
	return nil
}

// poll handles one page of what is due, and acks it.
func (r *redisServer) poll(ctx context.Context, handle func(string)) (int, error) {
	now := time.Now()
	keys := []string{redisDue, redisPayloads}
	leaseEnd := now.Add(redisLease)
	pages, err := redisTake.Run(ctx, r.client, keys, now.UnixMilli(), redisPage, leaseEnd.UnixMilli()).Slice()
	if err != nil {
		return 0, err
	}
	ids := pages[0].([]any)
	if len(ids) == 0 {
		return 0, nil
	}
	fields := make([]string, len(ids))
	for i, id := range ids {
		fields[i] = id.(string)
		handle(fields[i])
	}
	_, err = r.client.TxPipelined(ctx, func(p redis.Pipeliner) error {
		p.ZRem(ctx, redisDue, ids...)
		p.HDel(ctx, redisPayloads, fields...)
		return nil
	})
	return len(ids), err
}

func (r *redisServer) Stop() {
	if r.client != nil {
		_ = r.client.Close() // only this process used it
	}
	if r.server != nil {
		r.server.Stop()
	}
}

package main

import (
	"context"
	"testing"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/quorumlock/quorumlock/examples/internal/ticktrial"
)

func TestProveEachTickRunsOnce(t *testing.T) {
	ticktrial.Prove(t, time.Second, func(ctx context.Context, m *ticktrial.Machine) error {
		locker, err := m.Open(ctx)
		if err != nil {
			return err
		}
		defer locker.Close()
		scheduler := cron.New(cron.WithSeconds())
		job := &tickJob{ctx: ctx, scheduler: scheduler, locker: locker, name: "digest", work: m.Work, maxDelay: m.Wait, maxSkew: m.Skew}
		job.id, err = scheduler.AddFunc("* * * * * *", func() {
			time.Sleep(m.Lag)
			job.Run()
		})
		if err == nil {
			scheduler.Start()
			<-ctx.Done()
		}
		<-scheduler.Stop().Done()
		return err
	})
}

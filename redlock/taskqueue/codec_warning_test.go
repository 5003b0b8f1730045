package taskqueue_test

import (
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

func TestPublish_SucceedsAndWarnsIfJSONChangesAString(t *testing.T) {
	log, client := noticetest.Capture(t), redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(t).Addr()})
	t.Cleanup(func() { _ = client.Close() })
	producer, err := taskqueue.NewProducer[string](client, "files")
	testkit.Must(t, err)
	for _, step := range []struct {
		task     string
		warnings int
	}{{"café.txt", 0}, {"caf\xe9.txt", 1}, {"\xff", 1}} {
		_, err := producer.Publish(t.Context(), step.task)
		testkit.Must(t, err)
		if text := log.String(); strings.Count(text, "not valid UTF-8") != step.warnings || strings.Count(text, "queue=files") != step.warnings {
			t.Errorf("after %q the log is %q, want %d warnings that name the queue", step.task, text, step.warnings)
		}
	}
}

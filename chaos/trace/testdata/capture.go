// This program writes the logs of zap, zerolog, logrus and slog to the current directory, for TestScan_ReadsOutputOfRealLoggers. Copy it to an
// empty module, and run go mod tidy and go run there. The files in loggers come from zap 1.28.0, zerolog 1.35.1, logrus 1.10.2
// and Go 1.26.
package main

import (
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/rs/zerolog"
	"github.com/sirupsen/logrus"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

type logger func(client, event, lock string)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func create(name string) *os.File { return must(os.Create(name + ".log")) }

func withZap(name string, config zap.Config, encoding string, encodeTime zapcore.TimeEncoder) logger {
	config.OutputPaths, config.Encoding, config.DisableCaller = []string{create(name).Name()}, encoding, true
	if encodeTime != nil {
		config.EncoderConfig.EncodeTime = encodeTime
	}
	l := must(config.Build()).Sugar()
	return func(client, event, lock string) { l.Infow("lock", "client", client, "event", event, "lock", lock) }
}

func withLogrus(name string, formatter logrus.Formatter, ownTime bool) logger {
	l := logrus.New()
	l.SetOutput(create(name))
	l.SetFormatter(formatter)
	return func(client, event, lock string) {
		fields := logrus.Fields{"client": client, "event": event, "lock": lock}
		if ownTime {
			fields["time"] = time.Now().Format(time.RFC3339Nano)
		}
		l.WithFields(fields).Info("lock")
	}
}

func withSlog(handler slog.Handler) logger {
	return func(client, event, lock string) {
		slog.New(handler).Info("lock", "client", "app["+client+"]", "event", event, "lock", "{locks}:"+lock)
	}
}

func main() {
	zero := zerolog.New(create("zerolog")).With().Timestamp().Logger()
	loggers := []logger{
		withZap("zap", zap.NewProductionConfig(), "json", nil),
		withZap("zap-console-epoch", zap.NewProductionConfig(), "console", nil),
		withZap("zap-console-epoch-millis", zap.NewProductionConfig(), "console", zapcore.EpochMillisTimeEncoder),
		withZap("zap-console-epoch-nanos", zap.NewProductionConfig(), "console", zapcore.EpochNanosTimeEncoder),
		withZap("zap-console-rfc3339-nanos", zap.NewProductionConfig(), "console", zapcore.RFC3339NanoTimeEncoder),
		withZap("zap-development", zap.NewDevelopmentConfig(), "console", nil),
		withZap("zap-development-json", zap.NewDevelopmentConfig(), "json", nil),
		withLogrus("logrus-seconds", &logrus.JSONFormatter{}, false),
		withLogrus("logrus-own-time", &logrus.JSONFormatter{}, true),
		withLogrus("logrus-text-own-time", &logrus.TextFormatter{}, true),
		withSlog(slog.NewJSONHandler(create("slog"), nil)),
		withSlog(slog.NewTextHandler(create("slog-text"), nil)),
		func(client, event, lock string) {
			zero.Info().Str("client", client).Str("event", event).Str("lock", lock).Msg("lock")
		},
	}
	// The lock "job" changes holders correctly, and "report" is held twice.
	for _, step := range [][3]string{
		{"a", "granted", "job"}, {"a", "granted", "report"}, {"b", "granted", "report"}, {"a", "released", "job"},
		{"a", "released", "report"}, {"b", "granted", "job"}, {"b", "released", "report"}, {"b", "released", "job"},
	} {
		for _, log := range loggers {
			log(step[0], step[1], step[2])
		}
		time.Sleep(1300 * time.Millisecond)
	}
	sampled()
}

// sampled lets two clients take turns faster than zap's production logger lets their lines through.
func sampled() {
	var loggers [2]logger
	for i := range loggers {
		loggers[i] = withZap(fmt.Sprint("sampled-", i), zap.NewProductionConfig(), "json", nil)
	}
	for turn, end := 0, time.Now().Add(1150*time.Millisecond); time.Now().Before(end); turn++ {
		for _, event := range []string{"asked", "granted", "written", "released"} {
			loggers[turn%2](fmt.Sprint(turn%2), event, "job")
			time.Sleep(500 * time.Microsecond)
		}
	}
}

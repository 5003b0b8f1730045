// Writes the logs of winston to the current directory, for TestScan_ReadsOutputOfRealLoggers. The files in loggers come from Debian 12.
const { createLogger, format, transports } = require("winston");

const loggers = Object.entries({ winston: format.json(), "winston-simple": format.simple() }).map(([name, last]) =>
  createLogger({
    format: format.combine(format.timestamp(), last),
    transports: [new transports.File({ filename: name + ".log", options: { flags: "w" } })],
  }),
);

// The lock "job" changes holders correctly, and "report" is held twice.
"a granted job, a granted report, b granted report, a released job, a released report, b granted job, b released report, b released job"
  .split(", ")
  .forEach((step, i) => {
    const [client, event, lock] = step.split(" ");
    setTimeout(() => loggers.forEach((logger) => logger.info("lock", { client, event, lock })), 100 * i);
  });

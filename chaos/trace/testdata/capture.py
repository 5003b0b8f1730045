"""Writes the logs of Python's loggers to the current directory, for TestScan_ReadsOutputOfRealLoggers.

The files in loggers come from Debian 12: Python 3.11, loguru 0.6.0, structlog 22.3.0 and python-json-logger 2.0.1.
"""

import json, logging, time
import loguru, structlog
from pythonjsonlogger import jsonlogger


def standard(name, formatter):
    handler, logger = logging.FileHandler(name + ".log", "w"), logging.getLogger(name)
    handler.setFormatter(formatter)
    logger.addHandler(handler)
    logger.setLevel(logging.INFO)
    return logger


def serialized(name):
    loguru.logger.add(open(name + ".log", "w"), serialize=True, filter=lambda record: record["extra"]["file"] == name)
    return loguru.logger.bind(file=name)


def structured(name, renderer):
    return structlog.wrap_logger(structlog.PrintLogger(open(name + ".log", "w")), [structlog.processors.TimeStamper("iso"), renderer])


loguru.logger.remove()
plain = standard("python-logging", logging.Formatter("%(asctime)s %(levelname)s %(message)s"))
as_json = standard("python-json-logger", jsonlogger.JsonFormatter("%(asctime)s %(message)s"))
extra, message, own_time = serialized("loguru"), serialized("loguru-json-message"), serialized("loguru-json-message-own-time")
renderers = [structured("structlog", structlog.processors.JSONRenderer()), structured("structlog-pairs", structlog.processors.KeyValueRenderer())]

# The lock "job" changes holders correctly, and "report" is held twice.
for step in "a granted job, a granted report, b granted report, a released job, a released report, b granted job, b released report, b released job".split(", "):
    fields = dict(zip(("client", "event", "lock"), step.split()))
    plain.info(json.dumps(fields))
    as_json.info("lock", extra=fields)
    extra.bind(**fields).info("lock")
    message.info(json.dumps(fields))
    own_time.info(json.dumps({"time": time.time(), **fields}))
    for logger in renderers:
        logger.info(**fields)
    time.sleep(0.1)

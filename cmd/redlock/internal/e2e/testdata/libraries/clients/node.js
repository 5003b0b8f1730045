// Locks with node-redlock, its sesamecare fork or redis-semaphore: the package in the second argument. See README.md.
const readline = require("readline");

const [url, folder] = process.argv.slice(2);
const library = require(folder);
const Redis = require(require.resolve("ioredis", { paths: [folder] }));
const redis = new Redis(url);

function redlockSteps(Redlock) {
  const options = { retryCount: 0 };
  const redlock = new Redlock([redis], options);
  let lock;
  return {
    acquire: async () => Boolean((lock = await redlock.acquire(["job", "report"], 20000))),
    extend: async () => Boolean((lock = await lock.extend(20000))),
    release: () => redlock.release(lock).then(() => true),
  };
}

function mutexSteps() {
  const mutex = new library.Mutex(redis, "job", { lockTimeout: 20000, acquireAttemptsLimit: 1, refreshInterval: 0 });
  return {
    acquire: () => mutex.tryAcquire(),
    extend: () => mutex._refresh(), // what the timer of refreshInterval calls
    release: () => mutex.release().then(() => true),
  };
}

async function main() {
  const steps = library.Mutex ? mutexSteps() : redlockSteps(library.Redlock ?? library.default ?? library);
  for await (const line of readline.createInterface({ input: process.stdin })) {
    console.log(JSON.stringify(await steps[line]().catch((error) => error.message)));
  }
  redis.disconnect();
}

main();

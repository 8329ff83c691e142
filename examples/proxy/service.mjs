import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';

async function call(method, path, body, each) {
  const headers = { 'X-Consul-Token': process.env.TOKEN };
  const response = await fetch(`${process.env.PROXY}/v1/${path}`, { method, headers, body });
  if (!response.ok) return console.error(await response.text());
  for await (const line of createInterface(Readable.fromWeb(response.body))) await each(JSON.parse(line));
}

let config = new Map(), freshAsOf = 0;
call('GET', 'proxy/follow/app/', null, line => {
  for (const [key, entry] of Object.entries(line.Changes)) entry ? config.set(key, entry) : config.delete(key);
  freshAsOf = line.FreshAsOf;
}).then(() => process.exit(1)); // the proxy is gone, or has rejected the token

for (;; await sleep(1000)) {
  await call('POST', 'proxy/lock/locks/leader', null, async lock => {
    if (Date.now() >= Math.min(lock.Until, freshAsOf + 10_000)) return;
    const index = config.get('app/report')?.ModifyIndex ?? 0;
    await call('PUT', `kv/app/report?cas=${index}`, JSON.stringify(lock), ok => console.log('wrote:', ok));
  });
}

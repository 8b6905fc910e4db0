// Executes commands with node-redis, all its settings at their defaults.
//
// Usage: node main.js HOST:PORT ...
//
// Input and output are those of ../go_redis/main.go.
"use strict";

const fs = require("node:fs");
const readline = require("node:readline");
const { createCluster, createSentinel } = require("redis");

const ca = process.env.CLIENT_TLS_CA;
const scheme = ca ? "rediss" : "redis";
const rootNodes = process.argv.slice(2).map((address) => ({ url: `${scheme}://${address}` }));
const defaults = ca && {
  socket: { tls: true, ca: fs.readFileSync(ca) },
  password: process.env.CLIENT_PASSWORD,
};
const name = process.env.CLIENT_MASTER;
const sentinelRootNodes = process.argv.slice(2).map((address) => {
  const [host, port] = address.split(":");
  return { host, port: Number(port) };
});
const client = name
  ? createSentinel({ name, sentinelRootNodes })
  : createCluster(ca ? { rootNodes, defaults } : { rootNodes });
// Without a listener an error ends the process.
client.on("error", () => {});

async function execute(command) {
  try {
    const route = [...(name ? [] : [command[1]]), command[0] === "GET"];
    return [await client.sendCommand(...route, command), null];
  } catch (error) {
    return [null, String(error)];
  }
}

async function answer(line) {
  const [id, commands] = JSON.parse(line);
  // Commands of the same turn of the event loop are one pipeline.
  const replies = await Promise.all(commands.map(execute));
  process.stdout.write(JSON.stringify([id, replies]) + "\n");
}

client.connect().then(() => {
  const input = readline.createInterface({ input: process.stdin });
  input.on("line", answer);
  input.on("close", () => process.exit(0));
});

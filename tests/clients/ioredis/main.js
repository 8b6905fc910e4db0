// Executes commands with ioredis, all its settings at their defaults.
//
// Usage: node main.js HOST:PORT ...
//
// Input and output are those of ../go_redis/main.go.
"use strict";

const fs = require("node:fs");
const readline = require("node:readline");
const { Cluster, Redis } = require("ioredis");

const nodes = process.argv.slice(2).map((address) => {
  const [host, port] = address.split(":");
  return { host, port: Number(port) };
});
const ca = process.env.CLIENT_TLS_CA;
// Otherwise ioredis resolves the first name itself, and compares certificates with the address.
const dnsLookup = (address, callback) => callback(null, address);
const redisOptions = { tls: { ca: ca && fs.readFileSync(ca) }, password: process.env.CLIENT_PASSWORD };
const name = process.env.CLIENT_MASTER;
const client = name
  ? new Redis({ sentinels: nodes, name, role: process.env.CLIENT_ROLE ?? "master" })
  : new Cluster(nodes, ca ? { dnsLookup, redisOptions } : {});
// Without a listener ioredis prints each failed connection.
client.on("error", () => {});

async function execute(commands) {
  try {
    if (commands.length === 1) {
      return [[null, await client.call(...commands[0])]];
    }
    const pipeline = client.pipeline();
    commands.forEach(([name, ...args]) => pipeline[name.toLowerCase()](...args));
    return await pipeline.exec();
  } catch (error) {
    return commands.map(() => [error, null]);
  }
}

async function answer(line) {
  const [id, commands] = JSON.parse(line);
  const replies = await execute(commands);
  const shown = replies.map(([error, value]) => [value ?? null, error ? String(error) : null]);
  process.stdout.write(JSON.stringify([id, shown]) + "\n");
}

const input = readline.createInterface({ input: process.stdin });
input.on("line", answer);
input.on("close", () => process.exit(0));

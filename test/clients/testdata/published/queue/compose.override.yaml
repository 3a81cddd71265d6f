services:
  worker:
    environment:
      LOG_LEVEL: debug
    cpu_shares: !reset null
    command: !override [24h]

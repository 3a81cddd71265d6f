services:
  web:
    depends_on: [cache]
  cache:
    image: tiny:1
    command: tiny sleep
